/**
 * Lists a release's devices with the state of each upgrade. The release's status has only totals, such as the number of
 * failing devices.
 *
 * @module
 */
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { labelsMatch } from "../../contracts/resources/placement.ts";
import { type Cell, type Column, type Tone, toned } from "../display/blocks.ts";
import { ageOf, joined, toKebabCase } from "../display/format.ts";
import { type Labels, phaseTone } from "../resources/kind.ts";
import { RELEASE_TOO_OLD_CURE } from "./agent_schemas.ts";
import { FAILING_STATES, failureOf, needsNewerUpdater, TARGET_STATES, targetState } from "./release_counts.ts";

export const RELEASE_PHASE_NAMES = ["targets", ...TARGET_STATES.map(toKebabCase), "updater-too-old"];

export function releaseDeviceColumns(name: string) {
  return <T extends { readonly device: Device }>(liveness: Column<T>[], nowMs: number): Column<T>[] => [
    ...liveness,
    { title: "AGENT", optional: 1, cell: ({ device }) => device.status?.agentVersion },
    { title: "COUNTED", optional: 4, cell: ({ device }) => countedAs(device) },
    { title: "STATE", cell: ({ device }) => deviceState(device) },
    { title: "REASON", cell: ({ device }) => deviceReason(device) },
    { title: "SINCE", optional: 2, cell: ({ device }) => ageOf(device.status?.upgrade?.updatedAt, nowMs) },
    { title: "ERROR", cuttable: true, hasErrors: true, cell: ({ device }) => errorOf(device, name) },
  ];
}

export function devicesInPhase(devices: readonly Device[], release: string, phase: string, selector: Labels): Device[] {
  return devices
    .filter((device) =>
      device.status?.desiredRelease === release && labelsMatch({ matchLabels: selector }, device.metadata.labels ?? {})
    )
    .filter((device) =>
      phase === "updater-too-old"
        ? device.status && needsNewerUpdater(device.status)
        : phase === "targets" || countedAs(device) === phase
    );
}

/**
 * The state under which a release's status counts this device. The operator also counts with `targetState`, so the
 * listed devices match the totals.
 */
function countedAs({ status }: Device): string | undefined {
  const state = status && targetState(status);
  return state && toKebabCase(state);
}

/**
 * Returns the upgrade error to show for a device in the list of `release`. An error from an upgrade to a different
 * release is shown only if `release` counts the device as failing too.
 */
function errorOf({ status }: Device, release: string): string | undefined {
  if (status === undefined) return undefined;
  if (status.desiredReason === "ReleaseTooOld") return RELEASE_TOO_OLD_CURE;
  const { releaseName = release, error } = failureOf(status) ?? {};
  return error && (releaseName === release || FAILING_STATES.has(targetState(status) ?? "pending")) ? error : undefined;
}

const STATE_TONES: Readonly<Record<string, Tone>> = {
  UpToDate: "good",
  Pending: "busy",
  Upgrading: "busy",
  OnHold: "busy",
  Retired: "faint",
  Failed: "bad",
  RolledBack: "bad",
  Conflict: "bad",
  UpdaterUnavailable: "bad",
  NoGroups: "faint",
  NoRelease: "faint",
};

/**
 * The table cell for a device's state: the phase of its running upgrade, or else its `desiredReason`. Both are shown
 * exactly as the status spells them, so that users can search for them.
 */
export function deviceState({ status }: Device): Cell | undefined {
  const { quarantined, upgrade, desiredReason } = status ?? {};
  if (quarantined) return toned("Quarantined", "bad");
  if (upgrade !== undefined && !isTerminalPhase(upgrade.phase)) return toned(upgrade.phase, phaseTone(upgrade.phase));
  return toned(desiredReason, STATE_TONES[desiredReason ?? ""]);
}

export function deviceReason({ status }: Device): string | undefined {
  const { step, upgrade, desiredReason, quarantined, tiedReleases = [] } = status ?? {};
  if (step !== undefined && step !== "ready") return `waiting at step ${step}`;
  if (desiredReason === "Conflict") return joined(tiedReleases);
  if (desiredReason === "ReleaseTooOld") return "cannot run its deployments";
  const hasFailed = quarantined || desiredReason === "Failed" || desiredReason === "RolledBack";
  if (upgrade !== undefined && !isTerminalPhase(upgrade.phase)) {
    // The reason `Updater` means that the updater stopped the agent. A user could not guess that, so spell it out.
    return upgrade.reason === "Updater" ? "Updater is replacing the agent" : upgrade.reason;
  }
  return status !== undefined && hasFailed ? failureOf(status)?.reason : undefined;
}
