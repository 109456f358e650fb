/**
 * Shows what a change of stored resources would do to running devices, and asks a person about it: by the same rules as the
 * preview of `apply`.
 *
 * @module
 */
import { type Device, DEVICE_ID_LABEL } from "../../contracts/device_resource.ts";
import { FleetError } from "../../contracts/errors.ts";
import type { CommandContext } from "../commands/command_context.ts";
import { withProgress } from "../render/terminal.ts";
import type { FleetctlKind } from "../manifest/manifest_input.ts";
import { type FleetImpact, fleetImpact, type FleetState } from "./fleet_impact.ts";
import { impactText } from "./render_apply.ts";

/** How a person wants to change something. */
export interface ChangeOptions {
  /** Only say what would happen. */
  readonly dryRun: boolean;
  /** Do not ask. */
  readonly yes: boolean;
}

/**
 * Whether a change is to be made. A dry run says what it would do. A person is asked where it concerns running devices; without
 * a terminal nobody is, so that scripts go on.
 *
 * @param what The change, as the beginning of a question: `Delete agentrelease/agent-1-1`
 * @param change The fleet as it would be
 * @param options How
 * @param context Fleet and terminal
 * @throws {FleetError} `E_NOT_CONFIRMED` when a person says no
 */
export async function mayChange(
  what: string,
  change: (before: FleetState) => FleetState,
  { dryRun, yes }: ChangeOptions,
  { fleet: { store }, terminal }: CommandContext,
): Promise<boolean> {
  if (!dryRun && (yes || !terminal.canAsk)) return true;
  const before = await withProgress(terminal, "reading the fleet", async () => ({
    devices: await store.list("Device"),
    releases: await store.list("AgentRelease"),
    deployments: await store.list("FleetDeployment"),
  }));
  const none: ReadonlySet<string> = new Set();
  const impact = fleetImpact(before, change(before), { devices: none, releases: none, deployments: none });
  if (dryRun) {
    await terminal.out(
      `${what} (dry run): by the groups of ${impact.groupsFrom}, this would start ${impactText(impact)}\n`,
    );
    return false;
  }
  if (!concernsDevices(impact)) return true;
  if (await terminal.confirm(`${what}? This would start ${impactText(impact)}.`) !== false) return true;
  throw new FleetError("Nothing was changed", { code: "E_NOT_CONFIRMED" });
}

function concernsDevices({ newAttempts, workloadsChanged }: FleetImpact): boolean {
  return newAttempts > 0 || workloadsChanged > 0;
}

/**
 * The fleet without some resources.
 *
 * @param state The fleet
 * @param kind Their kind
 * @param names Their names
 */
export function withoutResources(state: FleetState, kind: FleetctlKind, names: ReadonlySet<string>): FleetState {
  const others = <T extends { readonly metadata: { readonly name: string } }>(resources: readonly T[]) =>
    resources.filter(({ metadata }) => !names.has(metadata.name));
  switch (kind) {
    case "Device":
      return {
        ...state,
        devices: state.devices.map((device) => names.has(device.metadata.name) ? asNew(device) : device),
      };
    case "AgentRelease":
      return { ...state, releases: others(state.releases) };
    case "FleetDeployment":
      return { ...state, deployments: others(state.deployments) };
    case "TaskRun":
      return state;
  }
}

/** A device that lives comes back with its next device info: in no group. */
function asNew(device: Device): Device {
  const { name } = device.metadata;
  return { ...device, metadata: { ...device.metadata, labels: { [DEVICE_ID_LABEL]: name } }, spec: { groups: [] } };
}
