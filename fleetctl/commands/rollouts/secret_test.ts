import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { SECRET_VALUE_MAX_BYTES } from "../../../contracts/containers/secrets.ts";
import { VALUES_ROLLOUT_PREFIX } from "../../../contracts/deployments/deployment_rollout.ts";
import { SecretStore } from "../../../fleet/secrets/secret_store.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { FLEET_NOW_MS, MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { openRecord } from "../../../testing/samples/rollout_samples.ts";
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

Deno.test("secret set warns if a login replaces another user's, but not if only the password changes", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web");
  const login = async (rest: string, password: string) =>
    (await runLine(fleet, `secret set --registry registry.example --group edge --username ${rest}`, input(password)))
      .err;
  assertEquals([await login("till", "a"), await login("till", "b")], ["", ""]);
  for (const rest of ["menu --dry-run", "menu"]) {
    assertStringIncludes(await login(rest, "c"), "warning: this replaces the login of till;");
  }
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

const DAY_MS = 86_400_000;
const UNDO = "secret undo key --group edge";
const DISCARDS = "also discards an earlier value that was the latest for over a day";

/** A fleet whose secret has the stable value `stable`, and then had each of these values for so many ms. */
async function afterValues(...values: [value: string, lastsMs: number][]) {
  const fleet = await MemoryFleet.open();
  let nowMs = FLEET_NOW_MS;
  const openFleet = () => Promise.resolve({ ...fleet.access, nowMs: () => nowMs, close: () => Promise.resolve() });
  const latest = async () =>
    (await new SecretStore(fleet.bus).open({ type: "secret", name: "key", group: "edge" })).secret.versions[0];
  const set = (value: string) => runLine(fleet, "secret set key --group edge", { ...input(value), openFleet });
  await set("stable");
  const change = { type: "secret", name: "key", group: "edge" };
  const round = { id: 1, since: 1, revision: 1, change, versions: [(await latest())?.version], earlier: [] };
  const record = { ...openRecord({ phase: "Succeeded" }), round };
  await fleet.reportAt(BUCKETS.releaseRollout, `${VALUES_ROLLOUT_PREFIX}web`, record, 0);
  nowMs += 9 * DAY_MS;
  for (const [value, lastsMs] of values) {
    await set(value);
    nowMs += lastsMs;
  }
  return { fleet, value: async () => atob((await latest())?.value.base64 ?? "") };
}

Deno.test("secret undo needs --yes only if it also discards an earlier value that was the latest for over a day", async () => {
  const outcomeAfter = async (...values: [string, number][]) => {
    const { fleet, value } = await afterValues(...values);
    const { code, err } = await runLine(fleet, UNDO);
    return [code, err.includes(DISCARDS), await value()];
  };
  const [undone, refused] = [[EXIT.ok, false, "stable"], [EXIT.usage, true, "typo"]];
  assertEquals(await outcomeAfter(["used", 9 * DAY_MS]), undone);
  assertEquals(await outcomeAfter(["used", DAY_MS], ["typo", 9 * DAY_MS]), undone);
  assertEquals(await outcomeAfter(["used", DAY_MS + 1], ["typo", 0]), refused);
  assertEquals(await outcomeAfter(["used", 2 * DAY_MS], ["slip", 0], ["used", 0], ["typo", 0]), refused);
  assertEquals(await outcomeAfter(["used", 2 * DAY_MS], ["a", 0], ["b", 0], ["c", 0], ["typo", 0]), refused);
});

Deno.test("secret undo warns of a value that has lasted in a dry run, on a terminal and with --yes", async () => {
  const { fleet, value } = await afterValues(["used", 2 * DAY_MS], ["typo", 0]);
  assertStringIncludes((await runLine(fleet, `${UNDO} --dry-run`)).err, DISCARDS);
  const terminal = Object.assign(new MemoryTerminal(), { answer: false });
  await runLine(fleet, UNDO, { terminal });
  assertEquals([terminal.stderr.includes(DISCARDS), terminal.questions.length, await value()], [true, 1, "typo"]);
  assertStringIncludes((await runLine(fleet, `${UNDO} --yes`)).err, DISCARDS);
  assertEquals(await value(), "stable");
});
