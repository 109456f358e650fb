/**
 * What interrupts a transaction, in every phase: the end of the system, of the updater, a person's command.
 *
 * @module
 */
import { assertArrayIncludes, assertEquals, assertStringIncludes } from "@std/assert";
import type { AgentUpgradeAttempt } from "../../../contracts/releases/agent_upgrade.ts";
import { SERVICE_START_TIMEOUT_MS, UPDATER_START_BOUND_MS } from "../../../contracts/core/limits.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, type LabFleet, UPDATER } from "../lab_fleet.ts";
import {
  assertEnd,
  catchIn,
  type CaughtPhase,
  journalPhase,
  PHASES,
  type Scenario,
  upgradeAndBack,
} from "../scenario.ts";
import { swallowPackets } from "../swallow_packets.ts";

type Interrupt = (lab: LabFleet, attempt: AgentUpgradeAttempt, phase: CaughtPhase) => Promise<void>;

/** The reasons with which an attempt may fail after an interruption. */
function reasonsAfter(phase: CaughtPhase, isShutdown: boolean): string[] {
  // The candidate had failed by itself before the interruption.
  if (phase === "rolling-back") return ["ExitedBeforeReady"];
  // If a shutdown finds the self-test running, it can end that before the updater.
  if (phase === "preparing" && isShutdown) return ["Interrupted", "ProbeUnavailable"];
  return ["Interrupted"];
}

/** Interrupts a transaction in every phase: the previous agent is READY afterwards, and the next attempt works. */
function inEveryPhase(interrupt: Interrupt, { isShutdown = false } = {}): Scenario["run"] {
  return async (lab) => {
    for (const [index, phase] of PHASES.entries()) {
      const attempt = await catchIn(lab, phase, `2.${index}.0`);
      await lab.behave({});
      await interrupt(lab, attempt, phase);
      const status = await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed" });
      const { error = "", failureClass, reason = "" } = status;
      assertArrayIncludes(reasonsAfter(phase, isShutdown), [reason], `${phase}: ${reason}: ${error}`);
      if (reason === "ProbeUnavailable") assertStringIncludes(error, "the system is stopping");
      if (phase !== "rolling-back") assertEquals(failureClass, "environment", error);
    }
    await upgradeAndBack(lab, "3.0.0");
  };
}

const reboot: Scenario = {
  name: "reboot-in-each-phase",
  inShort: true,
  title: "systemctl reboot in any phase gives no verdict, and the previous agent comes up",
  run: inEveryPhase(async (lab) => {
    await lab.device.shutDown("reboot");
    await lab.device.boot();
  }, { isShutdown: true }),
};

const HOLD = "lab-hold.service";
/** The updater's journal, as it was when the system had refused a start. */
const AT_REFUSAL = "/root/at-refusal.json";

/**
 * Makes a unit that, once it is started, holds the end of the system, with the updater still there, until that has ordered a
 * start which the system refuses because it is stopping.
 */
async function makeHold({ device, paths, kind }: LabFleet): Promise<void> {
  const refused = `grep -q "the system is stopping" ${paths.journal}`;
  await device.write(
    `/etc/systemd/system/${HOLD}`,
    `[Unit]
After=${UPDATER}
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop=/bin/sh -c 'until ${refused}; do sleep 0.1; done; cp ${paths.journal} ${AT_REFUSAL}; sync -f /'
TimeoutStopSec=${30 * kind.patience}s
`,
  );
  await device.sh("systemctl daemon-reload");
}

/** Ends the system while a self-test runs; the agent takes its time, and the updater is there for as long as the agent. */
async function poweroffInSelfTest(lab: LabFleet): Promise<void> {
  const { device, kind: { holdMs, patience, quickLookIntervalMs } } = lab;
  await lab.behave({ "1.0.0": { stopDelayMs: holdMs }, "2.9.0": { probeDelayMs: 600_000 } });
  await device.sh(`systemctl restart ${AGENT}`);
  await lab.agentReady("1.0.0");
  const attempt = await lab.release({ version: "2.9.0" });
  await waitUntil(
    "the self-test",
    async () => await device.property("fleet-agent-probe.service", "ActiveState") === "active",
    60_000 * patience,
    quickLookIntervalMs,
  );
  await lab.behave({});
  await device.shutDown("poweroff");
  await device.boot();
  const { failureClass, error } = await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed" });
  assertEquals(failureClass, "environment", error);
}

const poweroff: Scenario = {
  name: "poweroff-in-each-phase",
  title: "systemctl poweroff in any phase gives no verdict, nor does a start refused during shutdown",
  async run(lab, note) {
    const { device } = lab;
    await makeHold(lab);
    await inEveryPhase(async (_lab, _attempt, phase) => {
      // Nothing is started before the running agent is stopped.
      const ordersStart = phase !== "preparing";
      if (ordersStart) await device.sh(`systemctl start ${HOLD}`);
      await device.shutDown("poweroff");
      await device.boot();
      if (!ordersStart) return;
      const text = await device.sh(`cat ${AT_REFUSAL} && rm ${AT_REFUSAL}`);
      const { transaction } = JSON.parse(text).body;
      assertEquals(transaction.phase, phase === "rolling-back" ? "rolling-back" : "activating", text);
      assertStringIncludes(transaction.detail, "the start was inconclusive (stopping)");
    }, { isShutdown: true })(lab, note);
    await poweroffInSelfTest(lab);
  },
};

const cut: Scenario = {
  name: "cut-in-each-phase",
  title: "the previous agent comes up after a power cut in any phase",
  run: inEveryPhase(async (lab) => {
    await lab.device.cut();
    await lab.device.boot();
  }),
};

const updaterKilled: Scenario = {
  name: "updater-killed-in-each-phase",
  title: "systemd restarts an updater that is killed in any phase, and it recovers",
  run: inEveryPhase(async (lab) => {
    await lab.device.sh(`systemctl kill --signal=SIGKILL --kill-who=main ${UPDATER}`);
  }),
};

const updaterRestarted: Scenario = {
  name: "updater-restarted-in-each-phase",
  title: "an updater that is restarted in any phase recovers without a verdict",
  run: inEveryPhase(async (lab) => {
    await lab.device.sh(`systemctl restart ${UPDATER}`);
  }),
};

const agentRestarted: Scenario = {
  name: "agent-restarted-by-hand",
  title: "systemctl restart fleet-agent in any phase does not change the outcome",
  async run(lab) {
    for (const [index, phase] of PHASES.entries()) {
      const version = `2.${index}.0`;
      const attempt = await catchIn(lab, phase, version);
      await lab.device.exec(["systemctl", "restart", "--no-block", AGENT]);
      const rolledBack = phase === "rolling-back";
      await assertEnd(lab, attempt, {
        version: rolledBack ? "1.0.0" : version,
        phase: rolledBack ? "failed" : "complete",
        ...(rolledBack ? { reason: "ExitedBeforeReady" } : {}),
      });
      if (!rolledBack) {
        await lab.behave({});
        await assertEnd(lab, await lab.release({ version: "1.0.0" }), { version: "1.0.0", phase: "complete" });
      }
    }
    await upgradeAndBack(lab, "3.0.0");
  },
};

const OUTAGE_START_TIMEOUT_SEC = 6;
/** The longest bound of the outage's scenario: the updater's own one of a start. */
const LONGEST_BOUND_SEC = OUTAGE_START_TIMEOUT_SEC + (UPDATER_START_BOUND_MS - SERVICE_START_TIMEOUT_MS) / 1_000;

/** Time from the agent's first start since the boot to the last one that has failed, in s. */
async function failingSec({ device }: LabFleet): Promise<number> {
  const log = (await device.sh(`journalctl -q -b -o short-unix _PID=1 UNIT=${AGENT}`)).split("\n");
  const atSec = (line: string | undefined) => Number(line?.split(" ")[0] ?? "NaN");
  const failedSec = atSec(log.findLast((line) => line.includes("Failed with result")));
  return failedSec - atSec(log.find((line) => line.includes("Starting ")));
}

const outageAfterCut: Scenario = {
  name: "outage-after-cut-in-each-phase",
  title: "a network outage past every timeout after a cut in any phase never ends in rollback-failed",
  // Bounds are lowered, so that the outage soon outlasts each of them.
  options: {
    startTimeoutSec: OUTAGE_START_TIMEOUT_SEC,
    agentBounds: {
      natsConnectTimeoutMs: 500,
      natsRetryWindowMs: 2_000,
      natsReconnectMinMs: 50,
      natsReconnectMaxMs: 500,
      startupRetryMs: 100,
      updaterPollActiveMs: 100,
      updaterPollIdleMs: 300,
      heartbeatIntervalMs: 1_000,
      intentRecheckMs: 300,
    },
  },
  async run(lab) {
    const { device, fleet: { server } } = lab;
    for (const [index, phase] of PHASES.entries()) {
      const attempt = await catchIn(lab, phase, `2.${index}.0`);
      await lab.behave({});
      await server.kill9();
      {
        await using _outage = await swallowPackets(server.port);
        await device.cut();
        await device.boot();
        await waitUntil("a long outage", async () => await failingSec(lab) > LONGEST_BOUND_SEC, 90_000, 200);
        assertEquals((await lab.state())?.quarantined, false, `${phase}: quarantined by an outage`);
        // It still tries to start the previous agent.
        assertEquals(await journalPhase(lab), phase === "preparing" ? "failed" : "rolling-back");
      }
      await server.restart();
      const reason = phase === "rolling-back" ? "ExitedBeforeReady" : "Interrupted";
      await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed", reason });
    }
    await upgradeAndBack(lab, "3.0.0");
  },
};

/** Interruptions. */
export const INTERRUPTIONS: readonly Scenario[] = [
  reboot,
  poweroff,
  cut,
  updaterKilled,
  updaterRestarted,
  agentRestarted,
  outageAfterCut,
];
