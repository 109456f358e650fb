/**
 * What a scenario of the lab is, and the checks that every one ends with.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { AgentUpgradeAttempt, AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { SLOW_START_LINE } from "./lab_agent.ts";
import { AGENT, DEVICE_ID, type LabFleet, type LabFleetOptions, UPDATER } from "./lab_fleet.ts";
import type { LabSystem } from "./lab_image.ts";

/** What a scenario measures; units are in the names. */
export type NoteFigure = (name: string, value: number) => void;

/** One story of a device. */
export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly options?: Omit<LabFleetOptions, "system">;
  /** The only systems that it runs on. Default all */
  readonly systems?: readonly LabSystem[];
  /** Whether a short run has the time for it. Default no */
  readonly inShort?: boolean;
  /** Programs of this machine that it needs besides those of the lab. */
  readonly tools?: readonly string[];
  /** Runs on a device whose agent 1.0.0 is READY. */
  run(lab: LabFleet, note: NoteFigure): Promise<void>;
}

/** Whether a scenario runs on a system. */
export function isMeantFor(scenario: Scenario, system: LabSystem): boolean {
  return scenario.systems?.includes(system) ?? true;
}

/** Phases in which a transaction can be caught. */
export const PHASES = ["preparing", "stopping", "starting", "rolling-back"] as const;
/** One of {@link PHASES}. */
export type CaughtPhase = (typeof PHASES)[number];

/**
 * Begins an upgrade from 1.0.0 and waits until it is in a phase, which is slowed down. Once it has gone on, or been
 * interrupted, agents behave again from their next start on.
 *
 * @param lab The fleet
 * @param phase The phase
 * @param version Of the candidate
 */
export async function catchIn(lab: LabFleet, phase: CaughtPhase, version: string): Promise<AgentUpgradeAttempt> {
  const { holdMs } = lab.kind;
  const behaviour = {
    "preparing": { [version]: { probeDelayMs: holdMs } },
    "stopping": { "1.0.0": { stopDelayMs: holdMs } },
    "starting": { [version]: { startDelayMs: holdMs } },
    "rolling-back": { [version]: { exitCode: 1 }, "1.0.0": { startDelayMs: holdMs } },
  }[phase];
  await lab.behave(behaviour);
  if (phase === "stopping") {
    // What an agent does at its end is decided at its start.
    await lab.device.sh(`systemctl restart ${AGENT}`);
    await lab.agentReady("1.0.0");
  }
  const attempt = await lab.release({ version });
  await lab.inPhase(attempt, phase);
  if (phase === "starting" || phase === "rolling-back") await slowStart(lab);
  return attempt;
}

/** The phase begins before its agent has read how to behave. If the caller changed that now, the start would not be slow. */
async function slowStart({ device, kind }: LabFleet): Promise<void> {
  const lines = `journalctl -q -o cat _SYSTEMD_INVOCATION_ID="$(systemctl show -p InvocationID --value ${AGENT})"`;
  const hasBegun = async () => (await device.sh(lines)).includes(SLOW_START_LINE);
  await waitUntil("the slow start to begin", hasBegun, 60_000 * kind.patience, kind.quickLookIntervalMs);
}

/** What a device must look like. */
export interface Expected {
  readonly version: string;
  readonly phase: AgentUpgradeStatus["phase"];
  readonly reason?: string;
}

/**
 * Waits for an attempt's end and checks binaries, link, journal, status in NATS, units and the agent's life.
 *
 * @param lab The fleet
 * @param attempt The attempt
 * @param expected How it must have ended
 */
export async function assertEnd(
  lab: LabFleet,
  attempt: AgentUpgradeAttempt,
  expected: Expected,
): Promise<AgentUpgradeStatus> {
  const status = await lab.ended(attempt);
  const { phase, reason } = status;
  assertEquals(
    { phase, ...(expected.reason === undefined ? {} : { reason }) },
    { phase: expected.phase, ...(expected.reason === undefined ? {} : { reason: expected.reason }) },
    `${status.error ?? ""} ${status.detail ?? ""}`,
  );
  await assertSound(lab, expected.version);
  await assertBinaries(lab, expected);
  if (expected.phase === "complete") {
    // What a killed transfer left behind goes with the next one.
    const temporary = await lab.device.sh(`ls -A ${lab.paths.binariesDirectory} | grep '^\\.' || true`);
    assertEquals(temporary, "", "temporary files");
  }
  assertEquals(await journalPhase(lab), expected.phase === "complete" ? "committed" : expected.phase);
  return status;
}

interface JournalTransaction {
  readonly phase: string;
  readonly previousPath: string;
  readonly targetPath: string;
}

/** The transaction that the journal on the disk holds. */
async function journalTransaction(lab: LabFleet): Promise<JournalTransaction | undefined> {
  const journal: unknown = JSON.parse(await lab.device.sh(`cat ${lab.paths.journal}`));
  return (journal as { body?: { transaction?: JournalTransaction } }).body?.transaction;
}

/** Phase that the journal on the disk holds. */
export async function journalPhase(lab: LabFleet): Promise<string | undefined> {
  return (await journalTransaction(lab))?.phase;
}

const BINARY = "fleet-agent-v";

/**
 * Checks the installed binaries: none that the journal names has gone, each is root's and was published, and those that the
 * transaction was about, the way back among them, have the published bytes.
 */
async function assertBinaries(lab: LabFleet, { version }: Expected): Promise<void> {
  const { device, paths } = lab;
  const listing = await device.sh(`cd ${paths.binariesDirectory} && stat -c '%n %U:%G:%a %F' ${BINARY}*`);
  const binaries = new Map(
    listing.split("\n").map((line) => {
      const [name = "", ...kind] = line.slice(BINARY.length).split(" ");
      return [name, kind.join(" ")] as const;
    }),
  );
  for (const [name, kind] of binaries) {
    assertEquals(kind, "root:root:755 regular file", name);
    assert(lab.published.has(name), `nobody published ${name}`);
  }
  const { previousPath = "", targetPath = "" } = await journalTransaction(lab) ?? {};
  const needed = lab.installed.filter((name) =>
    [previousPath, targetPath].some((path) => path.endsWith(BINARY + name))
  );
  assertEquals([...needed, version].filter((name) => !binaries.has(name)), [], "versions that have gone");
  lab.installed = [...binaries.keys()];
  for (const path of [previousPath, targetPath]) {
    const name = path.slice(path.lastIndexOf(BINARY) + BINARY.length);
    // A candidate that could not be fetched is not there.
    if (!binaries.has(name)) continue;
    const [sha256 = ""] = (await device.sh(`sha256sum ${path}`)).split(" ");
    assert(lab.published.get(name)?.has(sha256), `${path} has other bytes than were published`);
  }
}

/* A process that ends while it is looked at is none: those of containers come and go. */
const AGENT_PROCESSES = `for process in $(find /proc -maxdepth 1 -name '[0-9]*' -user fleet-agent); do
  group=$(cat $process/cgroup) && [ -n "$group" ] || continue
  case $group in *user.slice*) ;; *) echo \${process#/proc/} ;; esac
done 2>/dev/null`;

/**
 * Checks that a device runs an agent of a version under its unit, and that nothing is left over.
 *
 * @param lab The fleet
 * @param version The version
 */
export async function assertSound(lab: LabFleet, version: string): Promise<void> {
  await lab.agentReady(version);
  const { device, paths } = lab;
  assertEquals(await lab.selected(), version);
  await waitUntil("the updater to be active", async () => await device.property(UPDATER, "ActiveState") === "active");
  assertEquals(await device.sh("systemctl list-units --failed --plain --no-legend 'fleet-*'"), "", "failed units");
  assertEquals(await device.sh(`ls -A ${paths.stateDirectory} | grep '\\.tmp$' || true`), "", "temporary files");
  // One agent, and it is the unit's; what else its user has runs under the user's own manager.
  assertEquals(await device.sh(AGENT_PROCESSES), await device.property(AGENT, "MainPID"), "agents");
  assertEquals(await device.sh(`stat -c %U:%G:%a ${paths.updaterSocket}`), "root:fleet-agent:660");
}

/**
 * Runs a good upgrade, which shows that nothing of what happened before stands in its way, and goes back to 1.0.0.
 *
 * @param lab The fleet
 * @param version A version that has not been used
 */
export async function upgradeAndBack(lab: LabFleet, version: string): Promise<void> {
  await lab.behave({});
  await assertEnd(lab, await lab.release({ version }), { version, phase: "complete" });
  await assertEnd(lab, await lab.release({ version: "1.0.0" }), { version: "1.0.0", phase: "complete" });
}

/** The status that the device has published last. */
export async function publishedStatus(lab: LabFleet): Promise<AgentUpgradeStatus | null> {
  return await lab.fleet.status(DEVICE_ID);
}
