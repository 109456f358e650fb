/**
 * Faults of a device's surroundings and of its state, and the ways back that `docs/troubleshooting/repair.md` describes.
 *
 * @module
 */
import { assert, assertEquals, assertGreaterOrEqual, assertStringIncludes } from "@std/assert";
import type { AgentUpgradeAttempt } from "../../../contracts/releases/agent_upgrade.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, type LabBuild, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { readRunbook } from "../runbook.ts";
import {
  assertEnd,
  assertSound,
  catchIn,
  journalPhase,
  publishedStatus,
  type Scenario,
  upgradeAndBack,
} from "../scenario.ts";

const QUARANTINED = 3;
const CORRUPT = 78;

/** An agent whose first start fails after a while, and that is able to run after all. */
function failingOnce(afterMs: number): string {
  return `if (Deno.args.includes("--config") && !Deno.args.includes("--self-test")) {
    let isFirst = true;
    try {
      Deno.writeTextFileSync("/var/lib/harmony-fleet/agent/first-start", "", { createNew: true });
    } catch {
      isFirst = false;
    }
    if (isFirst) {
      await new Promise((resolve) => setTimeout(resolve, ${afterMs}));
      Deno.exit(1);
    }
  }`;
}

const previousGone: Scenario = {
  name: "previous-gone",
  title: "a rollback without the previous binary quarantines the device until root follows the runbook",
  async run(lab) {
    const { device, paths } = lab;
    const runbook = await readRunbook("Quarantined", lab);
    const attempt = await lab.release({ version: "2.0.0", prelude: failingOnce(lab.kind.holdMs) });
    await lab.inPhase(attempt, "starting");
    const previous = `${paths.binariesDirectory}/fleet-agent-v1.0.0`;
    await device.sh(`mv ${previous} /root/kept`);
    await lab.inPhase(attempt, "rollback-failed");
    assertEquals(await journalPhase(lab), "rollback-failed");
    // An agent that may run is better than none: it is started once, without a verdict on it.
    await assertQuarantined(lab, attempt, "2.0.0");
    // Quarantined over restarts of the updater and of the device, too, which starts what the link selects.
    await device.sh(`systemctl restart ${UPDATER}`);
    assertEquals((await waitUntil("the updater", () => lab.state())).quarantined, true);
    await device.shutDown("reboot");
    await device.boot();
    await assertQuarantined(lab, attempt, "2.0.0");
    const pid = await device.property(AGENT, "MainPID");
    // Look, and repair too early: what runs is left alone.
    const look = await runbook.follow(1);
    assertEquals(look.code, QUARANTINED, look.stderr);
    assertStringIncludes(look.stdout, "does not exist");
    assert((await runbook.follow(3)).code !== 0);
    assertEquals(await device.property(AGENT, "MainPID"), pid);
    // Mend, repair, check.
    await device.sh(`mv /root/kept ${previous}`);
    const repair = await runbook.follow(3);
    assertEquals(repair.code, 0, repair.stderr);
    const check = await runbook.follow(4);
    assertEquals(check.code, 0, check.stderr);
    // While it starts, the agent finds the device quarantined, and says so; then the quarantine is lifted.
    await waitUntil("the repair to be told", async () => (await publishedStatus(lab))?.phase === "failed");
    await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed", reason: "ExitedBeforeReady" });
    await upgradeAndBack(lab, "3.0.0");
  },
};

/** A quarantined device runs what its link selects, and says in NATS that it waits for root. */
async function assertQuarantined(lab: LabFleet, attempt: AgentUpgradeAttempt, version: string): Promise<void> {
  await assertSound(lab, version);
  const { phase } = await lab.ended(attempt);
  assertEquals([phase, (await lab.state())?.quarantined], ["rollback-failed", true]);
  assertEquals((await lab.device.exec(["fleet-updater", "status"])).code, QUARANTINED);
}

const corruptJournal: Scenario = {
  name: "corrupt-journal",
  title: "a corrupt journal keeps the socket closed and the agent running, until root follows the runbook",
  async run(lab) {
    const { device, paths } = lab;
    const runbook = await readRunbook("JournalCorrupt", lab);
    await assertEnd(lab, await lab.release({ version: "2.0.0" }), { version: "2.0.0", phase: "complete" });
    const pid = await device.property(AGENT, "MainPID");
    await device.sh(`sed -i 's/committed/comMitted/' ${paths.journal}`);
    await device.exec(["systemctl", "restart", UPDATER]);
    await waitUntil(
      "the updater's unit to fail",
      async () => await device.property(UPDATER, "ActiveState") === "failed",
    );
    assertEquals(await device.property(UPDATER, "ExecMainStatus"), `${CORRUPT}`);
    assertStringIncludes(await device.sh(`journalctl -q -o cat -u ${UPDATER}`), "fleet-updater repair");
    assertEquals(await lab.state(), null);
    assertEquals(await device.property(AGENT, "MainPID"), pid);
    assertEquals((await runbook.follow(1)).code, QUARANTINED);
    const repair = runbook.follow(2, { VERSION: "2.0.0" });
    await waitUntil(
      "the corrupt journal to be archived",
      async () => (await device.exec(["sh", "-c", `ls ${paths.journal}.corrupt-*`])).code === 0,
    );
    assertEquals((await runbook.follow(3)).code, 0);
    const { code, stderr } = await repair;
    assertEquals(code, 0, stderr);
    await assertSound(lab, "2.0.0");
    await assertEnd(lab, await lab.release({ version: "2.1.0" }), { version: "2.1.0", phase: "complete" });
  },
};

/** The agent gives up soon, so that a test need not wait for the product's 3 minutes. */
const IMPATIENT_AGENT = {
  natsConnectTimeoutMs: 500,
  natsRetryWindowMs: 1_000,
  natsReconnectMinMs: 50,
  natsReconnectMaxMs: 500,
  startupRetryMs: 100,
  updaterPollActiveMs: 100,
  updaterPollIdleMs: 300,
  heartbeatIntervalMs: 1_000,
  intentRecheckMs: 300,
};

const natsDownAtBoot: Scenario = {
  name: "nats-down-at-boot",
  title: "without NATS at boot, the agent says what it waits for, exits 75 and restarts until NATS is up",
  options: { agentBounds: IMPATIENT_AGENT },
  async run(lab) {
    const { device } = lab;
    const attempt = await lab.release({ version: "2.0.0" });
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
    await lab.fleet.server.kill9();
    await device.shutDown("reboot");
    await device.boot();
    await waitUntil("two restarts", async () => Number(await device.property(AGENT, "NRestarts")) >= 2, 60_000);
    await waitUntil(
      "a status that names the network",
      async () => /^\[(?:network|nats)\]/.test(await device.property(AGENT, "StatusText")),
      30_000,
    );
    assertStringIncludes(await device.sh(`journalctl -q -o cat -u ${AGENT}`), "status=75");
    assertEquals((await lab.state())?.busy, false);
    await lab.fleet.server.restart();
    // An agent that is committed is not taken back for it.
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
  },
};

const hungEventLoop: Scenario = {
  name: "hung-event-loop",
  title: "an agent whose event loop hangs is killed by the watchdog and restarted",
  options: { agentDropIn: "WatchdogSec=2s\n" },
  async run(lab) {
    const { device } = lab;
    const attempt = await lab.release({ version: "2.0.0" });
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
    await lab.behave({ "2.0.0": { hangAfterMs: 2_000 } });
    await device.sh(`systemctl restart ${AGENT}`);
    await waitUntil(
      "the watchdog",
      async () => (await device.sh(`journalctl -q -o cat -u ${AGENT}`)).includes("Watchdog timeout"),
      30_000,
    );
    await lab.behave({});
    await waitUntil("a restart", async () => Number(await device.property(AGENT, "NRestarts")) >= 1, 30_000);
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
  },
};

const CRASHES = 20;

const crashLoopAfterCommit: Scenario = {
  name: "crashes-after-commit",
  title: "a committed agent that crashes twenty times in a row is restarted by systemd, not rolled back",
  options: { agentDropIn: "RestartSec=100ms\n" },
  async run(lab) {
    const { device } = lab;
    await assertEnd(lab, await lab.release({ version: "2.0.0" }), { version: "2.0.0", phase: "complete" });
    await lab.behave({ "2.0.0": { crashAfterMs: 1_000 } });
    await device.sh(`systemctl kill --signal=SIGKILL ${AGENT}`);
    await waitUntil(
      "twenty crashes",
      async () => Number(await device.property(AGENT, "NRestarts")) >= CRASHES,
      120_000,
    );
    assertEquals([await lab.selected(), await journalPhase(lab)], ["2.0.0", "committed"]);
    await lab.behave({});
    await assertSound(lab, "2.0.0");
    assertGreaterOrEqual(Number(await device.property(AGENT, "NRestarts")), CRASHES);
  },
};

const agentUninstalled: Scenario = {
  name: "agent-uninstalled",
  title: "an upgrade waits without a verdict while the unit is missing, and continues when it is back",
  async run(lab) {
    const attempt = await catchIn(lab, "starting", "2.0.0");
    await lab.behave({});
    const unit = `/etc/systemd/system/${AGENT}`;
    await lab.device.sh(`systemctl stop ${AGENT} && mv ${unit} /root/ && systemctl daemon-reload`);
    // The updater may have begun it anew in between.
    await lab.device.exec(["systemctl", "stop", AGENT]);
    await waitUntil(
      "the updater to say what it waits for",
      async () => (await lab.state())?.transaction?.status.detail?.includes("was inconclusive"),
      30_000,
    );
    assertEquals((await lab.state())?.transaction?.phase, "activating");
    await lab.device.sh(`mv /root/${AGENT} ${unit} && systemctl daemon-reload`);
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
  },
};

/** A release that does not know the device's name by the member in which the configuration has it. */
const READS_OTHER_CONFIG = `const decodeText = TextDecoder.prototype.decode;
TextDecoder.prototype.decode = function (...args) {
  const text = decodeText.apply(this, args);
  return text.includes('"servers"') ? text.replace(/"deviceId": *"[^"]*",/, "") : text;
};`;

const unreadableConfig: Scenario = {
  name: "unreadable-config",
  title: "a configuration that the candidate cannot read fails its self-test: the running agent is not touched",
  async run(lab) {
    const { device, paths } = lab;
    const life = () => device.sh(`systemctl show ${AGENT} --property=MainPID,InvocationID,NRestarts`);
    const before = await life();
    const failsFor = async (build: LabBuild, reason: string, failureClass: string) => {
      const status = await assertEnd(lab, await lab.release(build), { version: "1.0.0", phase: "failed", reason });
      assertEquals([status.failureClass, status.postMortem?.failedCheck?.name], [failureClass, "config"]);
      assertEquals(status.transitions.map(({ phase }) => phase), ["preparing", "failed"]);
      assertEquals(await life(), before, "the running agent was stopped");
      return status.error ?? "";
    };
    // The running agent reads it: it is the release's fault.
    const refused = await failsFor({ version: "2.0.0", prelude: READS_OTHER_CONFIG }, "SelfTestFailed", "version");
    assertStringIncludes(refused, "deviceId");
    // No agent could read it any more: it is the site's.
    await device.sh(`chmod 0600 ${paths.agentConfig}`);
    await failsFor({ version: "2.1.0" }, "EnvironmentUnavailable", "environment");
    await device.sh(`chmod 0640 ${paths.agentConfig}`);
    await upgradeAndBack(lab, "3.0.0");
  },
};

/** Faults. */
export const FAULTS: readonly Scenario[] = [
  previousGone,
  corruptJournal,
  natsDownAtBoot,
  hungEventLoop,
  crashLoopAfterCommit,
  agentUninstalled,
  unreadableConfig,
];
