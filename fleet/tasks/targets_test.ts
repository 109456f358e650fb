import { assertEquals } from "@std/assert";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { runId, systemFailed, systemSucceeded } from "../../testing/samples/task_documents.ts";
import { systemUpgrade } from "./system_upgrade.ts";
import { isCapable, knownCapabilities, TargetCollector, targetRole, taskTargetState } from "./targets.ts";
import { pure } from "../../testing/pure.ts";

const RULE = runSpec({ allowedGroups: ["edge"], targetSelector: { matchLabels: { site: "basel" } } });
const CAPABLE = ["https", "AptFullUpgradeV1"];
const device = (id: string, changes: Record<string, unknown> = {}) => ({
  id,
  groups: ["edge"],
  labels: { "device-id": id, site: "basel" },
  capabilities: CAPABLE,
  ...changes,
});

pure("targetRole() covers every way to be a target or not", () => {
  const canary = { "device-id": "d", site: "basel", canary: "true" };
  const cases: [ReturnType<typeof device>, string][] = [
    [device("d"), "other"],
    [device("d", { labels: canary }), "canary"],
    [device("d", { labels: { ...canary, canary: "True" } }), "other"],
    [device("d", { labels: { ...canary, canary: "false" } }), "other"],
    [device("d", { capabilities: ["https"] }), "CannotUpgradeSystem"],
    [device("d", { capabilities: [] }), "CannotUpgradeSystem"],
    [device("d", { hasSharedId: true }), "SharedId"],
    [device("d", { capabilities: "UpdaterUnavailable" }), "UpdaterUnavailable"],
    [device("d", { capabilities: "NoDeviceInfo" }), "NoDeviceInfo"],
    [device("d", { labels: canary, capabilities: ["https"] }), "CannotUpgradeSystem"],
    [device("d", { groups: [] }), "unplaced"],
    [device("d", { groups: ["core"] }), "unplaced"],
    [device("d", { labels: { "device-id": "d" } }), "unplaced"],
    [device("d", { groups: [], capabilities: ["https"] }), "unplaced"],
    [device("d", { groups: [], capabilities: "NoDeviceInfo" }), "unplaced"],
  ];
  for (const [subject, role] of cases) assertEquals(targetRole(RULE, subject), role, JSON.stringify(subject));
});

pure("targetRole() matches all authorized devices with an empty selector, none with matchExpressions", () => {
  const plain = device("d", { labels: { "device-id": "d" } });
  assertEquals(targetRole({ ...RULE, targetSelector: {} }, plain), "other");
  assertEquals(targetRole({ ...RULE, targetSelector: { matchExpressions: [] } }, plain), "unplaced");
});

pure("isCapable() requires the updater itself to report the capability", () => {
  assertEquals([
    isCapable(systemUpgrade, CAPABLE),
    isCapable(systemUpgrade, ["https"]),
    isCapable(systemUpgrade, "NoDeviceInfo"),
  ], [
    true,
    false,
    false,
  ]);
});

pure("TargetCollector yields the same ordered targets for any insertion order", () => {
  const fleet = [
    device("d2"),
    device("d10", { labels: { "device-id": "d10", site: "basel", canary: "true" } }),
    device("d1"),
    device("d3", { capabilities: ["https"] }),
    device("d4", { groups: ["core"] }),
    device("d5", { labels: { "device-id": "d5", site: "basel", canary: "true" }, capabilities: ["https"] }),
  ];
  for (const order of [fleet, fleet.toReversed()]) {
    const collector = new TargetCollector(RULE);
    for (const each of order) collector.add(each);
    const leftOut = [
      { id: "d3", isCanary: false, reason: "CannotUpgradeSystem" },
      { id: "d5", isCanary: true, reason: "CannotUpgradeSystem" },
    ];
    assertEquals(collector.targets(), { canaries: ["d10"], others: ["d1", "d2"], leftOut });
  }
});

pure("knownCapabilities() keeps what is known while an agent has not yet asked its updater", () => {
  const cases = [
    [knownCapabilities(CAPABLE, ["https"], true), CAPABLE],
    [knownCapabilities([], CAPABLE, true), []],
    [knownCapabilities(undefined, CAPABLE, true), CAPABLE],
    [knownCapabilities(undefined, undefined, true), "UpdaterUnavailable"],
    [knownCapabilities(undefined, undefined, false), "NoDeviceInfo"],
  ];
  for (const [known, expected] of cases) assertEquals(known, expected);
});

Deno.test({
  name: "taskTargetState() covers every state of a target",
  permissions: "none",
  fn() {
    const { firstHeartbeat: _, ...silent } = systemSucceeded;
    const other = { ...systemFailed, attemptId: "7d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4e" };
    const cases = [
      ["never", null, 0, "waiting"],
      ["gone", null, 0, "withdrawn"],
      ["gone", other, 0, "withdrawn"],
      ["stands", null, 0, "unanswered"],
      ["stands", other, 0, "unanswered"],
      ["stands", { ...systemFailed, phase: "upgrading" }, 0, "running"],
      ["stands", silent, 0, "running"],
      ["gone", systemSucceeded, 9, "succeeded"],
      ["gone", systemFailed, 9, "failed"],
      ["gone", systemSucceeded, 10, "late"],
      ["gone", systemFailed, 11, "late"],
    ] as const;
    for (const [intent, value, receivedAtMs, wanted] of cases) {
      const status = value === null ? null : { value, receivedAtMs };
      const known = { hasIntent: intent === "stands", wasReleased: intent !== "never" };
      const facts = { deviceId: "device-1", runId, ...known, status };
      assertEquals(taskTargetState(systemUpgrade, facts, 10), wanted, JSON.stringify(facts));
    }
  },
});
