import { assertEquals } from "@std/assert";
import {
  type AgentUpgradeAttempt,
  isTerminalPhase,
  type UpgradePhase,
} from "../../../contracts/releases/agent_upgrade.ts";
import { FAST_AGENT, FAST_UPDATER, Fleet } from "../../../testing/fleet/fleet.ts";
import type { FleetDevice } from "../../../testing/fleet/fleet_device.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/**
 * The bounds of starts and stops, scaled down together: an outage that outlasts all of them is then one of seconds.
 * They apply only once the outage has begun, so that no phase ends before the test has seen it.
 */
const AGENT_BOUNDS = { ...FAST_AGENT, natsConnectTimeoutMs: 500, natsRetryWindowMs: 1_500, natsReconnectMaxMs: 200 };
const UPDATER_BOUNDS = { ...FAST_UPDATER, startTimeoutMs: 10_000, stopTimeoutMs: 2_000 };
/**
 * Starts of the previous agent that must have failed for want of NATS before it comes back. Each lasts for the agent's
 * window: all of them together for longer than the longest bound, `startTimeoutMs`.
 */
const FAILED_STARTS = 7;

/** The phases that the attempt goes through, by the phase in which the updater is killed. */
const PHASES = {
  "preparing": ["preparing", "rolling-back", "failed"],
  "stopping": ["preparing", "stopping", "rolling-back", "failed"],
  "starting": ["preparing", "stopping", "starting", "rolling-back", "failed"],
  "rolling-back": ["preparing", "stopping", "starting", "rolling-back", "failed"],
} as const;

/** The agent puts off its stop while a file names its pid. SIGSTOP would not hold it: the updater sends SIGCONT. */
const STOPS_WHEN_LET = `{
  const listen = Deno.addSignalListener;
  const isHeld = () => Deno.stat(Deno.args.at(-1) + ".hold-" + Deno.pid).catch(() => false);
  Deno.addSignalListener = (name, stop) => listen(name, async () => {
    while (await isHeld()) await new Promise((resolve) => setTimeout(resolve, 50));
    stop();
  });
}`;

async function failedStarts(device: FleetDevice): Promise<number> {
  return (await Deno.readTextFile(device.updaterLog)).split('"agent not ready"').length - 1;
}

async function waitForPhase(device: FleetDevice, phase: UpgradePhase): Promise<void> {
  await device.waitForState(phase, ({ transaction }) => transaction?.status.phase === phase);
}

/** Sends an attempt and brings the device into a phase of it, where it stays, with NATS gone from then on. */
async function bringInto(fleet: Fleet, device: FleetDevice, phase: UpgradePhase): Promise<AgentUpgradeAttempt> {
  const artifact = await fleet.publish({ version: "1.1.0" });
  const url = phase === "preparing" ? fleet.host.answer("/stalls", { kind: "stall-before-header" }) : artifact.url;
  const attempt = fleet.attempt(device.id, "1.1.0", { ...artifact, url });
  const agent = await waitUntil("the agent", () => device.agentPid());
  const hold = `${device.paths.agentConfig}.hold-${agent}`;
  await Deno.writeTextFile(hold, "");
  await fleet.send(attempt);
  await waitForPhase(device, phase === "preparing" ? phase : "stopping");
  await fleet.server.kill9();
  // The previous agent has to start again, and finds no NATS.
  if (phase === "preparing") Deno.kill(agent, "SIGKILL");
  if (phase === "preparing" || phase === "stopping") return attempt;
  // The candidate keeps waiting for NATS, unless its window is short.
  if (phase === "rolling-back") await device.setBounds("agent", AGENT_BOUNDS);
  await Deno.remove(hold);
  await waitForPhase(device, phase);
  return attempt;
}

for (const phase of ["preparing", "stopping", "starting", "rolling-back"] as const) {
  Deno.test(`a NATS outage past every timeout after a kill in ${phase} does not end in rollback-failed`, async () => {
    await using fleet = await Fleet.start({ deviceIds: ["device-1"], prelude: STOPS_WHEN_LET });
    const device = fleet.device("device-1");
    await fleet.ready();
    const attempt = await bringInto(fleet, device, phase);
    await device.killUpdater();
    await device.setBounds("agent", AGENT_BOUNDS);
    await device.setBounds("updater", UPDATER_BOUNDS);
    const before = await failedStarts(device);
    device.startUpdater();
    await waitUntil(
      "the previous agent to fail its starts",
      async () => await failedStarts(device) >= before + FAILED_STARTS,
      90_000,
    );
    const during = await device.waitForState("to answer", () => true);
    assertEquals(during.transaction?.status.phase, "rolling-back");
    await device.setBounds("agent", FAST_AGENT);
    await fleet.server.restart();
    const status = await fleet.waitForStatus(
      device.id,
      "the attempt to end",
      (one) => one.attemptId === attempt.attemptId && isTerminalPhase(one.phase),
    );
    assertEquals([status.phase, status.failureClass], ["failed", "environment"]);
    assertEquals(status.transitions.map(({ phase }) => phase), [...PHASES[phase]]);
    assertEquals(status.reason, phase === "rolling-back" ? "EnvironmentUnavailable" : "Interrupted");
    assertEquals(await device.selectedVersion(), "1.0.0");
    const next = await fleet.publish({ version: "1.2.0" });
    const second = fleet.attempt(device.id, "1.2.0", next);
    await fleet.send(second);
    await fleet.waitForStatus(
      device.id,
      "the next attempt to complete",
      ({ phase, attemptId }) => phase === "complete" && attemptId === second.attemptId,
    );
  });
}
