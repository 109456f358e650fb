/**
 * Formats change windows (the hours in which a deployment is allowed to change), so that all commands word them alike.
 *
 * @module
 */
import type { NamedDevices, WindowStatus } from "../../contracts/deployments/change_window.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeploymentStatus, FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { Awaited } from "../../contracts/rollouts/rollout_record.ts";
import { localTimeText } from "../../lib/window_times.ts";
import type { Advice, Field } from "./blocks.ts";
import { counted, joined, partialList, withCause } from "./format.ts";
import { commandStep, rolloutAction } from "./suggestions.ts";

export function windowFields({ spec, status }: FleetDeployment): Field[] {
  if (spec.window === undefined) return [];
  const { days, end, start, timeZone = "each device's time zone" } = spec.window;
  // Do not show the change window as skipped while an edited secret or label (`valueChange`) rolls out, because
  // `skipWindowFor` applies only to a change of containers.
  const isSkipped = status?.valueChange === undefined && spec.skipWindowFor === workloadVersion(spec.podmanV0);
  const skipped = isSkipped ? "; skipped for this workload" : "";
  const valuesBefore = status?.valueChange && spec.skipWindowForValuesBefore;
  const waits = status?.window;
  return [
    ["Window", `${days?.join(", ") ?? "daily"} ${start} to ${end} in ${timeZone}${skipped}`],
    ["Skipped for", valuesBefore && `secrets and labels edited up to ${valuesBefore}; later edits wait`],
    ["Next window", waits && joined(openingLines(waits), "; ")],
    [
      "Downloaded",
      waits?.downloaded ? `${waits.downloaded} of ${counted(waits.waiting, "waiting device")}` : undefined,
    ],
  ];
}

/**
 * Describes the next openings of a window, each in a line such as `12 devices from Tue 2026-06-02 02:00 to 05:00
 * Europe/Berlin`.
 */
export function openingLines({ noTimeZone, openings, waiting }: WindowStatus): string[] {
  const lines = openings.map(({ closesAt, devices, opensAt, timeZone }) => {
    const from = localTimeText(timeZone, Date.parse(opensAt));
    const to = localTimeText(timeZone, Date.parse(closesAt)).slice(-"00:00".length);
    return `${counted(devices, "device")} from ${from} to ${to} ${timeZone}`;
  });
  const others = openings.reduce((rest, { devices }) => rest - devices, waiting - (noTimeZone?.devices ?? 0));
  return others > 0 ? [...lines, `${counted(others, "device")} in other time zones`] : lines;
}

/** Returns advice about devices that will keep waiting for a change window unless someone acts. */
export function windowAdvice(status: WindowStatus | undefined): Advice[] {
  const advice = (code: string, named: NamedDevices | undefined, problem: string, step: string): Advice[] => {
    if (named === undefined) return [];
    const devices = `${counted(named.devices, "device")} (${partialList(named.names, named.devices)})`;
    return [{ code, problem: `${devices} ${problem}`, steps: [step] }];
  };
  return [
    ...advice(
      "NoTimeZone",
      status?.noTimeZone,
      "will not change: the time zone is unknown",
      "set spec.window.timeZone to a known zone",
    ),
    ...advice(
      "OfflineInWindow",
      status?.absent,
      "stayed offline throughout the last window",
      "leave the power on, move the window, or use 'fleetctl deployment skip-window'",
    ),
    ...advice(
      "DownloadFailed",
      status?.downloadFailed,
      withCause("could not download the new images", status?.downloadError),
      "fix the image, the registry or the device before the window opens; the agent retries",
    ),
  ];
}

/** Warns about canaries that are switched off during the change window. They block the rollout. */
export function canaryAdvice(name: string, awaited: readonly Awaited[] = []): Advice[] {
  return awaited.filter(({ reason }) => reason === "CanariesOffInWindow").map((
    { devices = 0, names = [], reason },
  ) => ({
    code: reason,
    problem: `No device changes until a canary is on during its window (${partialList(names, devices)})`,
    steps: [
      "leave a canary on, or move the window",
      commandStep(
        "or label a device that stays on with canary=true, and choose again",
        rolloutAction("deployment", "retry", name),
      ),
    ],
  }));
}

const DOWNLOAD_TEXTS = { pulling: "downloading", done: "downloaded", failed: "cannot download" };

/** Describes a device's download of images ahead of its change window, such as `downloaded the next images`. */
export function downloadText({ download }: DeploymentStatus): string | undefined {
  return download && `${DOWNLOAD_TEXTS[download.state]} the next images`;
}
