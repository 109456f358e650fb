/**
 * Reports device problems for `fleetctl status`. All devices with the same problem share one message (a *finding*).
 *
 * @module
 */
import { DISK_NEARLY_FULL_PERCENT } from "../../contracts/devices/machine_health.ts";
import { CLEAR_LOGIN_HINT } from "../../lib/bus/transport/clear_login.ts";
import { DAMAGE_SHOWN_MS } from "../devices/damage.ts";
import { DEVICE_PROBLEMS, type DeviceProblemCode } from "../devices/health.ts";
import { PIN_OR_WAIT } from "../devices/upgrade_trial.ts";
import { AGENT_STEADY_AFTER_MS } from "../devices/vitals.ts";
import { age, counted, NAMED_DEVICES_MAX, partialList } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { type Finding, type FindingCode, instantOf, REASONS_SHOWN_MAX, suggest } from "./finding.ts";
import { UPGRADE_STALLED_AFTER_MS } from "./fleet_counts.ts";
import type { FleetView } from "./fleet_view.ts";

interface Wording {
  /** The start of the message, such as "A disk is full on". The number of devices is appended. */
  readonly what: string;
  /** The general cause, shown if the devices report no details. */
  readonly why?: string;
  readonly next: string;
  /**
   * The codes of more specific findings that replace this message. Those findings come from a release's status, which
   * lags behind the devices, so this message is shown until that status has caught up.
   */
  readonly unless?: readonly FindingCode[];
}

const SETTINGS_CURE = "A new build of the settings is the cure; the next task also tries an undecided version again";
const PACKAGES_CURE = `The next trial tries undecided packages again; otherwise, ${PIN_OR_WAIT}`;

/**
 * The message for each device problem. Devices that have stopped reporting are covered by `outage_findings.ts`, which
 * takes their sites and usual online hours into account.
 */
const WORDING: Readonly<Record<Exclude<DeviceProblemCode, "DevicesSilent">, Wording>> = {
  ReportsUnreadable: {
    what: "The operator cannot read the reports of",
    next: "What is shown about them may be out of date; if their agent is newer, upgrade fleet-operator",
  },
  DevicesNeverSeen: {
    what: "No agent has reported for",
    why: "The agent is not installed yet, cannot log in to NATS, or has another deviceId",
    next: "They get nothing until their agent reports; retire or delete those that never will",
  },
  DisksFull: { what: "A disk is full on", next: "Upgrades and image pulls wait or fail until there is space" },
  AgentsNotReady: {
    what: "The agent is not ready on",
    next: "Each keeps trying, and installs no release or deployment until it is ready",
  },
  UpdatersUnreachable: {
    what: "The agent cannot reach its updater on",
    why: "fleet-updater is not running there, or does not answer",
    next: "They get no releases or tasks until it answers; on each, check 'systemctl status fleet-updater'",
  },
  AgentsRestarting: {
    what: "The agent keeps restarting on",
    why: "The agent crashes or is killed, or the device keeps rebooting",
    next: `Their work keeps being interrupted; this clears once an agent has run for ${age(AGENT_STEADY_AFTER_MS)}`,
  },
  AgentsBlocked: { what: "The agent is blocked on", next: "Each keeps trying, and continues once the cause is gone" },
  ClocksWrong: {
    what: "The clock is wrong on",
    why: "Time synchronization is off, or cannot reach its servers",
    next: "System upgrades may start late or expire, and certificates may be refused",
  },
  DevicesQuarantined: {
    what: "The previous agent could not be restored on",
    next: "Each refuses all upgrades until root runs 'fleet-updater repair' on it",
    unless: ["DevicesQuarantined"],
  },
  ReleaseFailing: {
    what: "A release has failed on",
    next: "It is not retried automatically",
    unless: ["ReleaseFailing", "ReleaseHeld", "ReleaseDying"],
  },
  DevicesIneligible: {
    what: "A release cannot be installed on",
    next: "They keep their agent, and upgrade by themselves once that is fixed",
    unless: ["DevicesIneligible"],
  },
  Conflict: {
    what: "Releases are tied on",
    next: "They get neither release until a priority or a selector changes",
    unless: ["Conflict"],
  },
  Unreadable: {
    what: "The operator cannot read the resource or the release of",
    next: "They keep their agent until that is applied again, or fleet-operator is upgraded",
    unless: ["Unreadable"],
  },
  UpdaterPackageFailed: {
    what: "The packaged updater did not take over on",
    next: "Each keeps its previous updater, and tries again at the next boot if it has tries left",
  },
  CanarySettingsUndone: {
    what: "New settings were undone, which blocks the patches of others, on",
    next: `A task that fails on a canary patches no other device. ${SETTINGS_CURE}`,
  },
  SettingsUndone: {
    what: "New settings were undone on",
    next: `They still install patches, and block no other device, but their tasks fail. ${SETTINGS_CURE}`,
  },
  SettingsNotApplied: {
    what: "A grant or another setting is not in effect on",
    next: "It stays so until you correct the cause and publish a new build of the settings",
  },
  CanaryPackagesUndone: {
    what: "Packages were undone, which keeps all patches from other devices, on",
    next: `A task that fails on a canary patches no other device. ${PACKAGES_CURE}`,
  },
  PackagesUndone: {
    what: "Packages were undone on",
    next: `They block no other device, but do not count as patched. ${PACKAGES_CURE}`,
  },
  UpgradeTrialUnavailable: {
    what: "The upgrade trial is turned on, but could not be used on",
    next: "They still install patches, but cannot undo one that cuts them off; remove the cause, or turn the trial off",
  },
  AgentsDamaged: {
    what: "The updater has replaced a damaged agent on",
    next: `Each installs its release again, but its disk may be failing; this clears after ${age(DAMAGE_SHOWN_MS)}`,
  },
  DisksNearlyFull: {
    what: `A disk is over ${DISK_NEARLY_FULL_PERCENT}% full on`,
    why: "They have not yet reported what takes the space",
    next: "Once it is full, containers cannot write, and upgrades and image pulls fail",
  },
  MemoryLow: {
    what: "Memory stays short on",
    why: "A program leaks memory, or the containers need more than the device has",
    next: "The kernel may kill a container; limits.memoryMiB keeps one container from starving the others",
  },
  DevicesHot: {
    what: "The processor stays too hot on",
    why: "A fan or a vent is blocked, the place is too warm, or a program keeps the processor busy",
    next: "They may slow down or switch off until they cool down",
  },
  SharedId: {
    what: "Several machines share the id of",
    next: "They get no upgrades until each has its own id and is confirmed",
  },
  GroupsUnknown: { what: "Cannot read the groups of", next: "They get no upgrades until the group source is fixed" },
  DevicesUngrouped: {
    what: "No group includes",
    next: "They get no releases, deployments or tasks until you give them a group, usually in spec.groups",
  },
  LoginInClear: { what: "The login is sent unencrypted by", next: `It can be stolen; ${CLEAR_LOGIN_HINT}` },
  CannotMeter: {
    what: "The metered setting has no effect on",
    why: "Their agent, or fleet-operator, is too old for it",
    next: "They use as much traffic as any other device until that is upgraded",
  },
  UnknownState: {
    what: "This version does not know the state of",
    next: "A problem may go unreported until fleetctl and the dashboard are as new as the operator and the agents",
  },
};

/**
 * Returns one finding for each problem that devices have.
 *
 * @param others Every other finding, so that no cause is reported twice
 */
export function deviceFindings(view: FleetView, nowMs: number, others: readonly Finding[]): Finding[] {
  const findings = DEVICE_PROBLEMS.filter((code) => code !== "DevicesSilent").flatMap((code): Finding[] => {
    const { next, unless = [], what, why } = WORDING[code];
    const devices = view.affectedBy(code);
    if (devices.size === 0 || others.some((other) => unless.includes(other.code))) return [];
    const { first, sinceMs, size } = devices;
    const details = [...Map.groupBy(first.filter(({ detail }) => detail), ({ detail }) => detail)]
      .map(([detail, same]) => `${same[0]?.name}: ${detail}`);
    return [{
      code,
      urgent: false,
      subject: "fleet",
      what: `${what} ${counted(size, "device")}: ${partialList(first.map(({ name }) => name), size)}`,
      why: details.length === 0 && why !== undefined ? [why] : details.slice(0, REASONS_SHOWN_MAX),
      since: instantOf(sinceMs),
      next,
      ...suggest(describeAction("device", first[0]?.name)),
    }];
  });
  return [...findings, ...stalledUpgrades(view, nowMs)];
}

function* stalledUpgrades(view: FleetView, nowMs: number): Iterable<Finding> {
  if (view.counts.stalledUpgrades(nowMs) === 0) return;
  const stalled = [...view.upgradingSinceMs].filter(([, sinceMs]) => sinceMs < nowMs - UPGRADE_STALLED_AFTER_MS)
    .sort(([a, aMs], [b, bMs]) => aMs - bMs || (a < b ? -1 : 1));
  const names = stalled.slice(0, NAMED_DEVICES_MAX).map(([name]) => name);
  yield {
    code: "UpgradesStalled",
    urgent: false,
    subject: "fleet",
    what: `An upgrade makes no progress on ${counted(stalled.length, "device")}: ${partialList(names, stalled.length)}`,
    why: [`They are online, but have been in one phase for more than ${age(UPGRADE_STALLED_AFTER_MS)}`],
    since: instantOf(stalled[0]?.[1]),
    next: "They start no other release or task until the upgrade ends",
    ...suggest(describeAction("device", names[0])),
  };
}
