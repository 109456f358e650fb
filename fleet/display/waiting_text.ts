/**
 * Describes what a rollout is waiting for. All commands share this module, so that they use the same wording.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { type Awaited, type AwaitedReason, isStable } from "../../contracts/rollouts/rollout_record.ts";
import type { Column } from "./blocks.ts";
import { counted, joined, partialList, withDetail } from "./format.ts";

type StagedResource = AgentRelease | FleetDeployment;

/** Lists what a resource's rollout waits for. Empty if the status describes an earlier spec. */
export function awaitedBy({ metadata: { generation }, status }: StagedResource): readonly Awaited[] {
  if (status === undefined || (status.observedGeneration ?? generation) !== generation) return [];
  if (status.rollout?.waitingFor !== undefined) return status.rollout.waitingFor;
  // If `status.rollout` is absent, assume that the rollout has succeeded. For a changed secret or label, the field is
  // removed once the rollout has succeeded in one time zone. Devices elsewhere can still be waiting for their change
  // window.
  const { hold, phase = "Succeeded" } = status.rollout ?? {};
  // Say that devices wait for their change window only once the rollout is over. Until then, a device whose window is
  // open can still be waiting for its wave.
  const isOver = hold === undefined && isStable({ phase });
  const waitsAlone = isOver && "window" in status && status.window?.waiting === status.pending;
  const [opening] = waitsAlone ? status.window?.openings ?? [] : [];
  return opening === undefined ? [] : [{ reason: "Window", until: opening.opensAt }];
}

export function isAwaited(resource: StagedResource, ...reasons: AwaitedReason[]): boolean {
  return awaitedBy(resource).some(({ reason }) => reasons.includes(reason as AwaitedReason));
}

/** Describes what a rollout waits for, such as `the soak (until 2026-06-02T04:01:30Z); 1 device on hold (till-7)`. */
export function waitingText(awaited: readonly Awaited[] = []): string | undefined {
  return joined(awaited.map((one) => withDetail(subjectOf(one), detailOf(one))), "; ");
}

/** Like {@link waitingText}, but without names and times, for a table. */
export function shortWaitingText(awaited: readonly Awaited[]): string | undefined {
  return joined(awaited.map(subjectOf));
}

export const WAITING_FOR_COLUMN: Column<StagedResource> = {
  title: "WAITING FOR",
  isSparse: true,
  cuttable: true,
  cell: (resource) => shortWaitingText(awaitedBy(resource)),
};

function subjectOf({ devices = 0, reason }: Awaited): string {
  const [some, canaries] = [
    counted(devices, "device"),
    devices === 1 ? "the canary, which is" : "the canaries, which are",
  ];
  const subjects: Readonly<Record<string, string>> = {
    CanariesAway: `${canaries} offline or on hold`,
    CanariesOffInWindow: `${canaries} off during the window`,
    FirstHealthCheck: `the overdue health check of ${some}`,
    Soak: "the soak",
    NextWave: "the pause before the next wave",
    Window: "the change window",
    OnHold: `${some} on hold`,
    Deferring: `${some} deferring the upgrade`,
    OffAsUsual: `${some} off at the usual hours`,
    Offline: counted(devices, "offline device"),
  } satisfies Record<AwaitedReason, string>;
  // A newer operator version may report a reason that is unknown here. It is shown as it is.
  return Object.hasOwn(subjects, reason) ? subjects[reason] ?? reason : reason;
}

function detailOf({ devices = 0, names = [], reason, until }: Awaited): string | undefined {
  const time = until?.replace(/\.\d+Z$/, "Z");
  if (reason === "Window") return time && `opens ${time}`;
  if (reason === "Soak" || reason === "NextWave") return time && `until ${time}`;
  return partialList(names, devices) || undefined;
}
