import { assertEquals } from "@std/assert";
import { pure } from "../../../testing/pure.ts";
import { imageSources, isOwnRegistry, policyVerdict, type RegistryRule } from "./image_sources.ts";

const DIGEST = `sha256:${"a".repeat(64)}`;

function rule(Prefix: string, changes: Partial<RegistryRule> = {}): RegistryRule {
  return { Prefix, Location: Prefix, Insecure: false, Blocked: false, MirrorByDigestOnly: false, ...changes };
}

function sources(image: string, ...rules: RegistryRule[]): string[] {
  return imageSources(image, rules)
    .map(({ isInsecure, registry, repository, target }) =>
      `${registry} ${repository} ${target}${isInsecure ? "!" : ""}`
    );
}

pure("an image without a rule comes from its registry, and Docker Hub's short names are completed", () => {
  assertEquals(sources("r.example:5000/a/b:1"), ["r.example:5000 a/b 1"]);
  assertEquals(sources(`docker.io/redis@${DIGEST}`), [`docker.io library/redis ${DIGEST}`]);
  assertEquals(sources("index.docker.io/shop/app:1"), ["docker.io shop/app 1"]);
});

pure("only an image's own registry gets its login, under either name of Docker Hub", () => {
  const rules = [rule("docker.io", { Mirrors: [{ Location: "mirror.example", Insecure: false }] })];
  for (const image of ["docker.io/shop/app:1", "index.docker.io/shop/app:1"]) {
    assertEquals(imageSources(image, rules).map((source) => isOwnRegistry(image, source)), [false, true]);
  }
});

pure("the longest prefix that ends at a separator decides where an image comes from", () => {
  const rules = [
    rule("r.example", { Insecure: true }),
    rule("r.example/shop", { Location: "other.example/copy" }),
    rule("r.example/shop/old", { Blocked: true }),
    rule("*.site.example", { Location: "", Insecure: true }),
  ];
  assertEquals(sources("r.example/shopping:1", ...rules), ["r.example shopping 1!"]);
  assertEquals(sources("r.example/shop/app:1", ...rules), ["other.example copy/app 1"]);
  assertEquals(sources("r.example/shop/old:1", ...rules), []);
  assertEquals(sources("r.example.org/app:1", ...rules), ["r.example.org app 1"]);
  assertEquals(sources("a.site.example:5000/app:1", ...rules), ["a.site.example:5000 app 1!"]);
  assertEquals(sources("site.example/app:1", ...rules), ["site.example app 1"]);
});

pure("mirrors come first, each for the kind of reference that it serves", () => {
  const Mirrors = ["all", "tag-only", "digest-only"]
    .map((kind) => ({ Location: `${kind}.example`, Insecure: false, PullFromMirror: kind }));
  const hosts = (image: string, changes: Partial<RegistryRule>) =>
    imageSources(image, [rule("r.example", changes)]).map(({ registry }) => registry.replace(".example", ""));
  assertEquals(hosts("r.example/app:1", { Mirrors }), ["all", "tag-only", "r"]);
  assertEquals(hosts(`r.example/app@${DIGEST}`, { Mirrors }), ["all", "digest-only", "r"]);
  assertEquals(hosts("r.example/app:1", { Mirrors: Mirrors.slice(0, 1), MirrorByDigestOnly: true }), ["r"]);
});

pure("a blocked mirror is skipped, and a blocked registry keeps its mirrors", () => {
  const Mirrors = [{ Location: "m.example", Insecure: false }];
  const blockedMirror = rule("m.example", { Blocked: true });
  assertEquals(sources("r.example/app:1", rule("r.example", { Mirrors }), blockedMirror), ["r.example app 1"]);
  assertEquals(sources("r.example/app:1", rule("r.example", { Mirrors, Blocked: true })), ["m.example app 1"]);
});

pure("the most specific scope of a signature policy decides about an image", () => {
  const [reject, signed] = [[{ type: "reject" }], [{ type: "signedBy" }]];
  const docker = { "r.example/shop": signed, "r.example/shop/app:bad": reject, "*.site.example": signed };
  const verdict = (image: string) => policyVerdict(image, { default: reject, transports: { docker } });
  const images = ["r.example/shop/app:1", "r.example/shop/app:bad", "r.example/app:1", "a.b.site.example:1/app:1"];
  assertEquals(images.map(verdict), ["unknown", "reject", "reject", "unknown"]);
  assertEquals(
    policyVerdict("r.example/app:1", { default: reject, transports: { docker: { "": signed } } }),
    "unknown",
  );
});

pure("a signature policy accepts an image only if it has no other requirement", () => {
  const accept = { type: "insecureAcceptAnything" };
  const verdicts = [[accept], [accept, { type: "sigstoreSigned" }], []].map((required) =>
    policyVerdict("r.example/app:1", { default: required })
  );
  assertEquals(verdicts, ["accept", "unknown", "unknown"]);
});
