import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { historyFilter, rolloutHistoryKey } from "../../contracts/history/history_records.ts";
import { recordOf } from "../../fleet/rollout/rollout_history.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { ago, FLEET_NOW_MS, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { assertGolden } from "../../testing/assert/golden.ts";
import { EXIT } from "../errors.ts";

function runAs(fleet: MemoryFleet, variables: Record<string, string>, line: string, name = "agent") {
  const manifest = JSON.stringify({ ...release({ name }), metadata: { name } });
  const auth = { kind: "password", user: "ops", password: { file: "ops.password" } } as const;
  return runLine(fleet, line, {
    environment: (variable) => variables[variable],
    readInput: () => Promise.resolve(new TextEncoder().encode(manifest)),
    resolveConnection: () =>
      Promise.resolve({ servers: ["nats://m"], serversFrom: "--server", auth, timeoutMs: 1_000 }),
  });
}

Deno.test("release history says who changed what, and outlives the release", async () => {
  const fleet = await MemoryFleet.open();
  await runAs(fleet, { USER: "runner", FLEETCTL_AUTHOR: "pipeline 4711" }, "apply -f agent.yaml");
  const [stored = release({ name: "agent" })] = await fleet.store.list("AgentRelease");
  // The repeated pause and the dry run change nothing.
  for (
    const line of [
      "release pause agent",
      "release pause agent",
      "release retry agent --dry-run",
      "delete release agent",
    ]
  ) {
    assertEquals((await runAs(fleet, { USER: "oncall" }, line)).code, EXIT.ok);
  }
  const record = {
    ...recordOf({ resource: stored, tally: new Tally(), startMs: FLEET_NOW_MS }),
    targets: 60,
    current: 45,
    good: true,
    reasons: [{ reason: "ExitedBeforeReady", devices: 4 }],
    end: { reason: "Deleted", at: ago(0) },
  };
  await fleet.reportAt(BUCKETS.taskHistory, rolloutHistoryKey(record), record, 0);
  await assertGolden("fleetctl/release_history.txt", (await runLine(fleet, "release history agent")).out);
  assertEquals(await fleet.access.taskHistory(), { found: [], unreadable: [] });
});

Deno.test("the longest name and an oddly named author are recorded", async () => {
  const fleet = await MemoryFleet.open();
  const name = `${"a.".repeat(126)}a`;
  await runAs(fleet, { FLEETCTL_AUTHOR: "line\n".repeat(500) }, "apply -f -", name);
  const { out, err } = await runLine(fleet, `release history ${name} -o json`);
  assertEquals([JSON.parse(out).changes[0].action, err], ["created", ""]);
});

Deno.test("a missing or damaged history is reported, and never prevents a change", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("agent");
  assertEquals((await runLine(fleet, "release history agnet")).code, EXIT.notFound);
  assertEquals((await runLine(fleet, "schedule history agent")).code, EXIT.notFound);
  await fleet.reportAt(BUCKETS.taskHistory, historyFilter("change", "agent").replace(">", "x"), {}, 0);
  assertStringIncludes((await runLine(fleet, "release history agent")).err, "skipping unreadable record");
  fleet.lose(BUCKETS.taskHistory);
  const { code, out, err } = await runLine(fleet, "release pause agent");
  assertEquals([code, out], [EXIT.ok, "agentrelease/agent paused\n"]);
  assertStringIncludes(err, "will not name you as the author");
  assertEquals((await runLine(fleet, "release history agent")).code, EXIT.error);
});
