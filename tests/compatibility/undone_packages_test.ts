/** Earlier agents and operators take an upgrade whose packages were undone for a plain failure. */
import { assertEquals } from "@std/assert";
import { mirroredSystemStatus } from "../../agent/upgrade/system_rules.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { HELD_BACK_TRIAL, info } from "../../testing/samples/fleet_documents.ts";
import { runUid } from "../../testing/samples/ledger_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../testing/scripted/scripted_system.ts";
import { EIGHTH_RELEASE, SEVENTH_RELEASE, SIXTH_RELEASE, testWithRelease } from "./kept_releases.ts";

const RELEASES = { only: [SIXTH_RELEASE, SEVENTH_RELEASE, EIGHTH_RELEASE] };
const ATTEMPT = { attemptId: runUid(1), runId: runUid(1), deviceId: "canary" };
const FAILURES = ["PackagesUndecided", "PackagesRejected", "PackagesHeldBack"].map((reason) =>
  systemStatus(ATTEMPT, "failed", { reason, error: "ifupdown was undone" })
);
/** What an agent knows when it is back online, and has not published the result yet. */
const BACK_ONLINE = { published: null, heartbeat: FIRST_HEARTBEAT, nowMs: 0 };

testWithRelease("its operator tolerates no undone packages that today's agent reports", async (release) => {
  const { systemUpgrade: earlier } = await importFrom(release, "fleet/tasks/system_upgrade.ts");
  for (const status of FAILURES) {
    const published = earlier.status(mirroredSystemStatus({ ...BACK_ONLINE, status }), "");
    assertEquals(published.firstHeartbeat, FIRST_HEARTBEAT);
    const { kind, error, isPartial } = earlier.judge(published, ATTEMPT, false);
    assertEquals([kind, error, isPartial], ["failed", `${status.reason}: ifupdown was undone`, undefined]);
    assertEquals(earlier.effects(published), earlier.effects({ ...published, reason: "UpgradeFailed" }));
  }
}, RELEASES);

testWithRelease(
  "its agent reports undone packages, and today's operator sees no proof that it is back",
  async (release) => {
    const agent = await importFrom(release, "agent/upgrade/system_rules.ts");
    const { systemUpgradeStatus } = await importFrom(release, "contracts/updater/system_upgrade.ts");
    for (const status of FAILURES) {
      const published = agent.mirroredSystemStatus({ ...BACK_ONLINE, status: systemUpgradeStatus(status, "") });
      assertEquals(published, status);
      assertEquals(systemUpgrade.judge(published, ATTEMPT, false).kind, "failed");
      assertEquals(systemUpgrade.effects?.(published).isBackAfterSafeFailure, false);
    }
  },
  RELEASES,
);

testWithRelease("its programs ignore the trial's report in each document that carries it", async (release) => {
  const report = { upgradeTrial: HELD_BACK_TRIAL };
  const { updaterState } = await importFrom(release, "contracts/updater/updater_protocol.ts");
  const state = { updaterVersion: "0.5.0", capabilities: [], busy: false, quarantined: false, transaction: null };
  assertEquals(updaterState({ ...state, ...report }, ""), state);
  const { deviceInfo } = await importFrom(release, "contracts/devices/device.ts");
  assertEquals(deviceInfo({ ...info, updater: { ...info.updater, ...report } }, ""), deviceInfo(info, ""));
  const { deviceStatus } = await importFrom(release, "contracts/membership/device_resource.ts");
  assertEquals(deviceStatus(sampleDeviceStatus(report), ""), sampleDeviceStatus());
}, RELEASES);
