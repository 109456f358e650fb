import { randomBytes } from "node:crypto";
import { assertEquals, assertStringIncludes } from "@std/assert";
import { filesOf } from "../../lib/packed_files.ts";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { EXIT } from "../errors.ts";

const SQLITE = "SQLite format 3\0\x10\0";

Deno.test("from-compose makes a checkout of a writable file, and copies a read-only one", async () => {
  const { err, first } = await converted(
    web(`volumes: ["./conf/app.ini:/etc/shop.ini", "./motd:/etc/motd:ro"]`),
    { "conf/app.ini": "a = 1", motd: "" },
  );
  assertEquals(first.volumes, [{
    type: "named",
    source: "shop_file_conf_app.ini",
    target: "/etc/shop.ini",
    file: "/app.ini",
    checkout: { files: [{ target: "/app.ini", content: "a = 1" }] },
  }]);
  assertEquals(first.files, [{ target: "/etc/motd", content: "" }]);
  assertEquals(noted(err, "without Docker's data"), ["web: ./conf/app.ini becomes shop_file_conf_app.ini"]);
});

Deno.test("the mode of a writable file depends only on its executable bit, and is 0600 if the file is empty", async () => {
  for (
    const [content, local, shipped] of [
      ["a", 0o600, undefined],
      ["a", 0o666, undefined],
      ["a", 0o700, "0755"],
      ["a", 0o777, "0755"],
      ["", 0o644, "0600"],
      ["", 0o777, "0600"],
    ] as const
  ) {
    const compose = web("volumes: [./acme.json:/acme.json]");
    const chmod = (dir: string) => Deno.chmod(`${dir}/acme.json`, local);
    const { containers: [first] } = await convert(compose, { "acme.json": content }, "", chmod);
    assertEquals(first?.volumes?.[0]?.checkout?.files?.map(({ mode }) => mode), [shipped]);
  }
});

Deno.test("the reader of a file shares the checkout of its writer, who owns it", async () => {
  const { err, first, others: [writer] } = await converted(
    web(`volumes: ["./a,b:/in:ro"]`, `  writer: {image: a, user: "7:8", volumes: ["./a,b:/out"]}`),
    { "a,b": "text" },
  );
  const { file, gid, uid } = writer?.volumes?.[0] ?? {};
  assertEquals([file, uid, gid, first.files], ["/a_b", 7, 8, undefined]);
  assertEquals<unknown>(first.volumes, [{ ...writer?.volumes?.[0], target: "/in", readOnly: true }]);
  assertEquals(noted(err, "overlap"), []);
});

Deno.test("from-compose refuses a writable SQLite file unless a waiver names it, and ships a read-only one", async () => {
  for (const [name, content] of [["sales", SQLITE], ["sales.db", ""], ["db.sqlite3", ""]] as const) {
    const compose = (options = "") => web(`volumes: ["./data/${name}:/db${options}"]`);
    const files = { [`data/${name}`]: content };
    const { code, err } = await convert(compose(), files, "--waive volumes");
    assertEquals([code, err.match(/error: /g)?.length], [EXIT.badDocument, 1]);
    assertStringIncludes(err, `mount its folder instead (or pass --waive ./data/${name})`);
    assertEquals((await converted(compose(), files, `--waive data/${name}`)).first.volumes?.[0]?.file, `/${name}`);
    assertEquals((await converted(compose(":ro"), files)).first.files?.length, 1);
  }
  const large = await convert(web("volumes: [./big:/big]"), { big: SQLITE.padEnd(600_000) }, "--waive volumes");
  assertStringIncludes(large.err, "error: services.web.volumes[0]: ./big is a SQLite database");
  await converted(web("volumes: [./zone.db:/zone.db]"), { "zone.db": "$TTL 60" });
});

Deno.test("from-compose refuses a writable file that is another database, unless Git tracks it", async () => {
  const { err } = await convert(web("volumes: [./h2:/h2]"), { h2: "H:2,blockSize:1000," });
  assertStringIncludes(err, "error: services.web.volumes[0]: ./h2 is a database file");
});

Deno.test("the waiver for a writable file that is too large drops its mount", async () => {
  const { first } = await converted(web("volumes: [./a:/a]"), { a: randomBytes(100_000) }, "--waive volumes");
  assertEquals([first.volumes, first.files], [undefined, undefined]);
});

Deno.test("from-compose packs a writable file that would not fit otherwise", async () => {
  const content = "channel = 1\n".repeat(8_000);
  const { first } = await converted(web("volumes: [./a:/a, ./a:/b]"), { a: content });
  const { checkout = {}, file } = first.volumes?.[1] ?? {};
  assertEquals([file, checkout.files, filesOf(checkout)], ["/a", undefined, [{ target: "/a", content }]]);
});

Deno.test("from-compose offers to create a missing file empty only if a service may write to it", async () => {
  const errorOf = async (options: string) => (await convert(web(`volumes: ["./acme.json:/acme.json${options}"]`))).err;
  assertStringIncludes(await errorOf(""), "put it there, create it empty if each device should fill it, or name");
  assertStringIncludes(await errorOf(":ro"), "./acme.json is not in the project; put it there, or name");
});
