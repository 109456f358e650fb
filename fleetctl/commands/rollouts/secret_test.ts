import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { SECRET_VALUE_MAX_BYTES } from "../../../contracts/containers/secrets.ts";
import { SecretStore } from "../../../fleet/secrets/secret_store.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

const input = (text: string) => ({ readInput: () => Promise.resolve(new TextEncoder().encode(text)) });

Deno.test("secret set refuses a value among its arguments without repeating it", async () => {
  for (
    const rest of ["key hunter2 --group edge", "key=hunter2 --group edge", "key", "--registry r.example --group edge"]
  ) {
    const { kind, text } = await parseLine(`secret set ${rest}`);
    assertEquals([kind, text.includes("hunter2")], ["usage", false], rest);
  }
});

Deno.test("secret set warns of a group, device or registry that nothing names", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web");
  await fleet.device("d1", ["lab"]);
  const warning = async (owner: string) => (await runLine(fleet, `secret set key ${owner}`, input("value"))).err;
  for (const owner of ["--group edge", "--group lab", "--device d1"]) assertEquals(await warning(owner), "");
  assertStringIncludes(await warning("--group egde"), "no device or deployment names the group egde yet");
  assertStringIncludes(await warning("--device d2"), "there is no device d2 yet");
  const login = (host: string) => runLine(fleet, `secret set --registry ${host} --username u --group edge`, input("p"));
  assertEquals((await login("registry.example")).err, "");
  assertStringIncludes((await login("index.docker.io")).err, "no image begins with index.docker.io/ yet");
});

Deno.test("a value that an earlier release has set keeps its random version when it is set again", async () => {
  const fleet = await MemoryFleet.open();
  const set = (value: string) => runLine(fleet, "secret set key --group edge", input(value));
  const open = () => new SecretStore(fleet.bus).open({ type: "secret", name: "key", group: "edge" });
  const old = { version: "0123456789abcdef", value: { base64: btoa("old") }, setAt: "2026-01-01T00:00:00.000Z" };
  const { replace, secret } = await open();
  await replace({ ...secret, versions: [old] });
  assertEquals((await set("old")).out, "secret key of group edge unchanged\n");
  for (const value of ["new", "old"]) await set(value);
  assertEquals((await open()).secret.versions[0]?.version, old.version);
});

Deno.test("a secret keeps its last values even at their largest, and undo goes back through them", async () => {
  const fleet = await MemoryFleet.open();
  const set = (letter: string) =>
    runLine(fleet, "secret set key --group edge", input(letter.repeat(SECRET_VALUE_MAX_BYTES)));
  for (const letter of "abcde") assertEquals((await set(letter)).out, "secret key of group edge set\n");
  for (const letter of "dcb") {
    await runLine(fleet, "secret undo key --group edge");
    assertEquals((await set(letter)).out, "secret key of group edge unchanged\n");
  }
  assertEquals((await runLine(fleet, "secret delete key --group edge")).code, EXIT.ok);
  assertEquals((await runLine(fleet, "secret undo key --group edge")).code, EXIT.notFound);
  await (await fleet.bus.bucket(BUCKETS.secrets)).snapshot(">", ({ value }) => assertEquals(value.length < 200, true));
  assertStringIncludes((await runLine(fleet, "secret list")).err, "no secret is set");
});
