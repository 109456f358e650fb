import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { agentLayer, manifestFor, ociDocument } from "../../contracts/releases/oci_artifact.ts";
import type { ArtifactKind } from "./inspect_artifact.ts";
import { planPush, type PushDocument, type PushFile } from "./push_plan.ts";

const file = (path: string, kind: ArtifactKind | null, sizeBytes = 7): PushFile => ({
  path,
  kind,
  sizeBytes,
  sha256: path.charCodeAt(0).toString(16).padStart(64, "0"),
});
const AMD = file("a", { form: "compiled", arch: "x86_64" });
const ARM = file("b", { form: "compiled", arch: "aarch64" });
const SCRIPT = file("c", { form: "script" });
const read = ({ bytes }: PushDocument) => ociDocument(JSON.parse(new TextDecoder().decode(bytes)), undefined);

Deno.test("planPush() is deterministic, and uses a manifest for one agent and an index for several", () => {
  const one = planPush([AMD], "1.4.0", []);
  const document = read(one.top);
  assertEquals(document.kind === "manifest" ? agentLayer(document.manifest).digest : "", `sha256:${AMD.sha256}`);
  assertEquals([one.manifests.length, one.top.digest], [0, planPush([AMD], "1.4.0", []).top.digest]);
  const two = planPush([AMD, ARM], "1.4.0", []);
  const index = read(two.top);
  assertEquals(index.kind === "index" ? manifestFor(index.entries, "aarch64").digest : "", two.manifests[1]?.digest);
  assertEquals(two.manifests[0]?.digest, one.top.digest);
});

Deno.test("planPush() offers a script for all architectures, or only the named ones", () => {
  const archesOf = (...arches: ("x86_64" | "aarch64")[]) =>
    planPush([SCRIPT], "1.4.0", arches).agents.map(({ arch, form }) => `${arch} ${form}`);
  assertEquals(archesOf(), ["x86_64 script", "aarch64 script"]);
  assertEquals(archesOf("aarch64"), ["aarch64 script"]);
});

Deno.test("planPush() rejects an artifact that no device could use", () => {
  const problemOf = (files: PushFile[], ...arches: ("x86_64" | "aarch64")[]) => {
    const error = assertThrows(() => planPush(files, "1.4.0", arches), FleetError);
    assertEquals(error.code, "E_USAGE");
    return error.message;
  };
  assertEquals(problemOf([AMD, file("d", AMD.kind)]), "Cannot push two agents for x86_64: a and d");
  assertEquals(problemOf([AMD, file("c", { form: "script" })], "x86_64"), "Cannot push two agents for x86_64: a and c");
  assertEquals(
    problemOf([ARM], "x86_64"),
    "Cannot push b: it is a program for aarch64, --arch says x86_64",
  );
  assertEquals(
    problemOf([file("x", null)]),
    "Cannot push x: it is neither an x86_64 or aarch64 executable nor a script starting with #!",
  );
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`planPush() applies its size limit to ${ARTIFACT_MAX_BYTES + extra} bytes`, () => {
    const push = () => planPush([file("a", AMD.kind, ARTIFACT_MAX_BYTES + extra)], "1.4.0", []);
    if (extra <= 0) assertEquals(push().agents.length, 1);
    else assertThrows(push, FleetError, "devices accept at most");
  });
}
