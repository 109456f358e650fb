import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { workloadKey } from "../../contracts/history/history_workloads.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import type { TimelineEntry } from "../../fleet/history/timeline.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { historyRecord } from "../../testing/samples/task_documents.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";

const HOUR_MS = 3_600_000;

async function entries(fleet: MemoryFleet, options = ""): Promise<TimelineEntry[]> {
  const { code, err, out } = await runLine(fleet, `history -o json ${options}`);
  assertEquals([code, err], [0, ""]);
  return JSON.parse(out).items;
}

async function lines(fleet: MemoryFleet, options = ""): Promise<string[]> {
  return (await entries(fleet, options)).map(({ action, author, kind, targets }) =>
    [author?.name ?? "-", action, kind, ...targets.flatMap(({ detail, name }) => [name, detail ?? []].flat())].join(" ")
  );
}

async function runAsAda(fleet: MemoryFleet, line: string, input = ""): Promise<void> {
  const { code, err } = await runLine(fleet, line, {
    environment: (name) => name === "USER" ? "ada" : undefined,
    readInput: async () => new TextEncoder().encode(input),
  });
  assertEquals(code, 0, err);
}

Deno.test("history names the author of each kind of change, and nothing that changed nothing", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d0", ["edge"], sampleDeviceStatus());
  await fleet.release("agent");
  const spec = { schedule: { cron: "0 3 * * 6" }, template: runSpec() };
  const schedule = JSON.stringify({ apiVersion: API_VERSION, kind: "TaskSchedule", metadata: { name: "os" }, spec });
  const expected = [];
  for (
    const [line = "", entry, input] of [
      ["label device d0 site=hall", "Labeled device d0 site=hall"],
      ["release pause agent --yes", "Changed release agent paused=true"],
      ["apply -f os.json --yes", "Created schedule os", schedule],
      ["apply -f os.json --yes", undefined, schedule],
      ["schedule suspend os", "Changed schedule os suspend=true"],
      ["delete schedule os --yes", "Deleted schedule os"],
      ["task run night --group edge --yes", "Created task night system upgrade of groups edge"],
      ["delete task night --yes", "Deleted task night"],
      ["secret set db --group edge --from-file f --dry-run", undefined, "hunter2"],
      ["secret set db --group edge --from-file f", "Set secret db group edge", "hunter2"],
      ["secret delete db --group edge --yes", "Deleted secret db group edge"],
      [
        "secret set --registry r.example --username u --device d0 --from-file f",
        "Set registry-login r.example device d0",
        "hunter2",
      ],
    ]
  ) {
    await runAsAda(fleet, line, input);
    if (entry !== undefined) expected.push(`ada ${entry}`);
  }
  // The fleet's clock stands still, so all entries have the same time.
  assertEquals((await lines(fleet)).sort(), expected.sort());
});

Deno.test("a secret's record has neither its value nor its version, and a failure to write it only warns", async () => {
  const fleet = await MemoryFleet.open();
  await runAsAda(fleet, "secret set db --group edge --from-file f", "hunter2");
  const stored: unknown[] = [];
  const history = await fleet.bus.bucket(BUCKETS.taskHistory);
  await history.snapshot(">", ({ value }) => stored.push(JSON.parse(new TextDecoder().decode(value))));
  const author = { name: "ada", command: "fleetctl secret set" };
  const record = { schema: 1, at: ago(0), author, kind: "secret", name: "db", action: "Set", detail: "group edge" };
  assertEquals(stored, [record]);

  fleet.lose(BUCKETS.taskHistory);
  const { code, err } = await runLine(fleet, "secret delete db --group edge --yes");
  assertEquals(code, 0);
  assertStringIncludes(err, "warning: the history will not show this change");
});

Deno.test("a change of many devices is one entry, although it was recorded in shards and batches", async () => {
  const fleet = await MemoryFleet.open();
  const author = { name: "ada", command: "fleetctl label" };
  for (let batch = 0; batch < 5; batch++) {
    const changes = Array.from({ length: 1_000 }, (_, index) => ({
      deviceId: `d${batch}-${index}`,
      events: [{ action: "Labeled", label: "site", detail: `site=hall (was ${index})` }],
    }));
    await fleet.access.recordDeviceChanges({ at: ago(HOUR_MS - 10_000 * batch), author }, changes);
  }
  assertEquals((await entries(fleet)).map(({ at, targets }) => [at, targets.length]), [[ago(HOUR_MS), 5_000]]);
  assertMatch((await runLine(fleet, "history")).out, /^AT .*\n.* ada +Labeled +5000 devices: d0-0, .*\n$/);
  assertEquals(await lines(fleet, "--device d3-7"), ["ada Labeled device d3-7 site=hall (was 7)"]);
});

Deno.test("a device's acts stay in order, and acts more than 30 s apart are separate entries", async () => {
  const fleet = await MemoryFleet.open();
  const acts = [[0, "Held", "a"], [1, "HoldEnded", "b"], [2, "Held", "b"], [32, "Held", "c"], [
    63,
    "Held",
    "d",
  ]] as const;
  for (const [atS, action, deviceId] of acts) {
    const stamp = { at: ago(HOUR_MS - 1_000 * atS), author: { command: "fleetctl" } };
    await fleet.access.recordDeviceChanges(stamp, [{ deviceId, events: [{ action }] }]);
  }
  const expected = ["- Held device d", "- Held device b c", "- HoldEnded device b", "- Held device a"];
  assertEquals(await lines(fleet), expected);
});

Deno.test("history selects by author and time, and says what it leaves out", async () => {
  const fleet = await MemoryFleet.open();
  const authors = [{ name: "Ada\u202e" }, { name: "Bob", login: "admin@admins" }, { name: "cy" }];
  for (const [hours, author] of authors.entries()) {
    const record = { schema: 1, at: ago(hours * HOUR_MS), kind: "token", name: `t${hours}`, action: "Created" };
    await fleet.reportAt(BUCKETS.taskHistory, `action.${hours}`, { ...record, author: { ...author, command: "x" } }, 0);
  }
  await fleet.reportAt(BUCKETS.taskHistory, workloadKey("abc"), "never read", 0);
  const names = async (options: string) => (await entries(fleet, options)).map(({ targets }) => targets[0]?.name);
  assertEquals(await names(""), ["t0", "t1", "t2"]);
  for (const options of ["--by bob", "--by ADMIN@admins", "--since 1h --until 1h"]) {
    assertEquals(await names(options), ["t1"], options);
  }
  assertEquals(await names(`--until ${ago(HOUR_MS + 1)}`), ["t2"]);
  assertEquals((await runLine(fleet, "history --since 1h --until 2h")).code, 2);
  assertStringIncludes((await runLine(fleet, "history token/t0 --by bob")).err, "no such entries");

  await fleet.reportAt(BUCKETS.taskHistory, "action.broken", {}, 0);
  const { code, err, out } = await runLine(fleet, "history --limit 1");
  assert(code === 0 && out.includes("token/t0") && !out.includes("token/t1") && !out.includes("\u202e"), out);
  assertMatch(err, /the newest 1 of 3.*\n.*skipping 1 unreadable record: action\.broken/);
});

Deno.test("history selects a device by its id or host name, with its secrets, and one thing by KIND/NAME", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d0", ["edge"], sampleDeviceStatus({ inventory: { hostName: "till-7" } }));
  await runAsAda(fleet, "secret set pay-key --device d0 --from-file f", "hunter2");
  await runAsAda(fleet, "secret delete pay-key --device d0 --yes");
  await runAsAda(fleet, "secret set db --group edge --from-file f", "hunter2");
  const expected = ["ada Deleted secret pay-key device d0", "ada Set secret pay-key device d0"];
  for (const options of ["--device d0", "secret/pay-key"]) assertEquals(await lines(fleet, options), expected);
  assertStringIncludes((await runLine(fleet, "history --device till-7")).out, "secret/pay-key");

  // A deleted device had the id that d0 now reports as its host name.
  const stamp = { at: ago(0), author: { command: "fleetctl" } };
  await fleet.access.recordDeviceChanges(stamp, [{ deviceId: "till-7", events: [{ action: "Deleted" }] }]);
  assertEquals(await lines(fleet, "--device till-7"), ["- Deleted device till-7"]);
});

Deno.test("history names the similar names that it has, if a filter's name appears nowhere", async () => {
  const fleet = await MemoryFleet.open();
  const author = { name: "jo.berg@example.com", login: "admin@admins", command: "fleetctl" };
  const held = { deviceId: "device-2", events: [{ action: "Held" }] };
  await fleet.access.recordDeviceChanges({ at: ago(HOUR_MS), author }, [held]);
  const cases = {
    "--by admin": '"admin" appears nowhere in the history; it has admin@admins\n',
    "--by jo.berg -o json": "; it has jo.berg@example.com\n",
    "--device devcie-2": "; it has device-2\n",
    "device-2": "; it has device/device-2\n",
    "--by admin@admins --since 1m": "appears nowhere in the history of that time\n",
  };
  for (const [options, text] of Object.entries(cases)) {
    assertStringIncludes((await runLine(fleet, `history ${options}`)).err, text);
  }
  assertEquals(await lines(fleet, "--by \tadmin@admins\t"), ["jo.berg@example.com Held device device-2"]);
});

Deno.test("different values of a label are separate entries, and only the table cuts a long detail", async () => {
  const fleet = await MemoryFleet.open();
  const [north, south] = ["region=north", `region=${"s".repeat(200)}`];
  const changes = [north, south, north].map((detail, index) => (
    { deviceId: `d${index}`, events: [{ action: "Labeled", label: "region", detail }] }
  ));
  await fleet.access.recordDeviceChanges({ at: ago(0), author: { command: "fleetctl label" } }, changes);
  const devices = (await entries(fleet)).map(({ targets }) => targets.map(({ name }) => name).sort().join());
  assertEquals(devices.sort(), ["d0,d2", "d1"]);
  assert((await lines(fleet)).includes(`- Labeled device d1 ${south}`));
  assertMatch((await runLine(fleet, "history")).out, / region=s{72}… /);
});

Deno.test("an ended task is listed once, without an author if it came from kubectl, and not if it was due", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d0", ["edge"], sampleDeviceStatus());
  await runAsAda(fleet, "task run own --group edge --yes");
  const starters = { own: "ada", earlier: "bob (login admin)", kubectl: undefined, due: "schedule os" };
  for (const [name, startedBy] of Object.entries(starters)) {
    const runId = (await fleet.store.get("TaskRun", name))?.metadata.uid ?? crypto.randomUUID();
    await fleet.reportAt(BUCKETS.taskHistory, runId, { ...historyRecord, runId, name, startedBy }, 0);
  }
  const found = (await entries(fleet)).map(({ author, targets }) => `${targets[0]?.name} ${author?.name}`);
  assertEquals(found.sort(), ["earlier bob", "kubectl undefined", "own ada"]);
  assertEquals((await entries(fleet, "--by admin")).length, 1);
});
