import { assertEquals } from "@std/assert";
import { fieldChanges, fieldChangeText } from "./field_changes.ts";

const lines = (from: unknown, to: unknown) => fieldChanges(from, to, "spec").map(fieldChangeText);
const artifact = (arch: string, sha256: string) => ({ arch, form: "script", sha256 });

Deno.test("fieldChanges() is empty for equal values, whatever the order of members", () => {
  assertEquals(lines({ a: 1, b: { c: [1, 2] } }, { b: { c: [1, 2] }, a: 1 }), []);
  assertEquals(lines(undefined, undefined), []);
});

Deno.test("fieldChanges() names what is changed, added and removed", () => {
  assertEquals(
    lines({ version: "1.4.0", paused: true, groups: ["a"], gone: {} }, {
      version: "1.5.0",
      paused: true,
      groups: ["a", "b"],
      new: { x: 1 },
    }),
    [
      '~ spec.version: "1.4.0" -> "1.5.0"',
      '~ spec.groups: ["a"] -> ["a","b"]',
      '+ spec.new: {"x":1}',
      "- spec.gone: {}",
    ],
  );
});

Deno.test("fieldChanges() matches artifacts by architecture and build type, not by position", () => {
  const before = { artifacts: [artifact("x86_64", "a"), artifact("aarch64", "b")] };
  assertEquals(lines(before, { artifacts: [artifact("aarch64", "b"), artifact("x86_64", "a")] }), []);
  assertEquals(lines(before, { artifacts: [artifact("aarch64", "c")] }), [
    '~ spec.artifacts[aarch64/script].sha256: "b" -> "c"',
    '- spec.artifacts[x86_64/script]: {"arch":"x86_64","form":"script","sha256":"a"}',
  ]);
  assertEquals(lines({}, before), [
    '+ spec.artifacts[x86_64/script]: {"arch":"x86_64","form":"script","sha256":"a"}',
    '+ spec.artifacts[aarch64/script]: {"arch":"aarch64","form":"script","sha256":"b"}',
  ]);
});

Deno.test("fieldChanges() shows a whole value where the types differ", () => {
  assertEquals(lines({ a: [1] }, { a: { b: 1 } }), ['~ spec.a: [1] -> {"b":1}']);
  assertEquals(lines(undefined, { a: 1 }), ['+ spec: {"a":1}']);
});

Deno.test("fieldChanges() matches containers by name, and reports reordering", () => {
  const container = (name: string, image: string, more: object = {}) => ({ name, image, ...more });
  const workload = (...containers: unknown[]) => ({ podmanV0: { containers } });
  const before = workload(container("app", "r/app:1", { env: { A: "1" } }), container("db", "r/db:1"));
  assertEquals(lines(before, before), []);
  assertEquals(lines({}, before), [
    '+ spec.podmanV0.containers[app]: {"name":"app","image":"r/app:1","env":{"A":"1"}}',
    '+ spec.podmanV0.containers[db]: {"name":"db","image":"r/db:1"}',
  ]);
  assertEquals(lines(before, workload(container("db", "r/db:1"), container("app", "r/app:2", { env: { A: "2" } }))), [
    '~ spec.podmanV0.containers.order: ["app","db"] -> ["db","app"]',
    '~ spec.podmanV0.containers[app].image: "r/app:1" -> "r/app:2"',
    '~ spec.podmanV0.containers[app].env.A: "1" -> "2"',
  ]);
  assertEquals(lines(before, workload(container("new", "r/new:1"), container("db", "r/db:1"))), [
    '+ spec.podmanV0.containers[new]: {"name":"new","image":"r/new:1"}',
    '- spec.podmanV0.containers[app]: {"name":"app","image":"r/app:1","env":{"A":"1"}}',
  ]);
});

Deno.test("fieldChangeText() shows the size of a file and its first changed line, never the whole of it", () => {
  const app = (members: object) => ({ containers: [{ name: "app", image: "a", ...members }] });
  const conf = (content: string) => ({ target: "/a.conf", content });
  const before = app({ files: [conf("a = 1\nb = 2\n")], packedFiles: "AAAA" });
  const files = [conf(`a = 1\nb = 3\n${"c".repeat(9_000)}`), { target: "/b", base64: "AA==" }];
  assertEquals(lines(before, app({ files, packedFiles: "AAAAAAAA" })), [
    '~ spec.containers[app].files[/a.conf].content: from line 2: "b = 2" -> "b = 3"',
    '+ spec.containers[app].files[/b]: {"target":"/b","base64":"(4 characters)"}',
    "~ spec.containers[app].packedFiles: (4 characters) -> (8 characters)",
  ]);
  assertEquals(lines(before, {}), [
    '- spec.containers: [{"name":"app","image":"a","files":[{"target":"/a.conf","content":"(12 characters)"}],' +
    '"packedFiles":"(4 characters)"}]',
  ]);
});

Deno.test("fieldChanges() compares the files of a checkout one by one, and shows only the size of packed ones", () => {
  const site = { type: "named", source: "site", target: "/site" };
  const app = (volume: object) => ({ containers: [{ name: "app", image: "a", volumes: [volume] }] });
  const checkedOut = (content: string, packedFiles: string) =>
    app({ ...site, checkout: { files: [{ target: "/a", content }], packedFiles } });
  assertEquals(lines(checkedOut("a = 1", "AAAA"), checkedOut("a = 2", "AAAAAAAA")), [
    '~ spec.containers[app].volumes[/site].checkout.files[/a].content: from line 1: "a = 1" -> "a = 2"',
    "~ spec.containers[app].volumes[/site].checkout.packedFiles: (4 characters) -> (8 characters)",
  ]);
  const [added, ...others] = lines(app(site), checkedOut("secret", "AAAA"));
  assertEquals([/secret|AAAA/.test(added ?? "secret"), others], [false, []]);
});
