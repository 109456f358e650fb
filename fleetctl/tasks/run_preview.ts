/**
 * What a run would do, by the operator's own rules: its targets, who goes first, who is away, and who is left out.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import { labelsMatch } from "../../contracts/placement.ts";
import { APT_FULL_UPGRADE_V1 } from "../../contracts/system_upgrade.ts";
import type { TaskRunSpec } from "../../contracts/task_run.ts";
import { TargetCollector } from "../../fleet/tasks/targets.ts";

/** What a run would do. */
export interface RunPreview {
  /** Devices that it would upgrade, those of {@link unknown} included. */
  readonly targets: number;
  readonly canaries: number;
  /** Targets of which the broker has no recent heartbeat. */
  readonly offline: number;
  /** Targets whose updaters nothing is known of yet: the operator waits for them for a while, and leaves them out then. */
  readonly unknown: number;
  /** Devices that match, and whose updater cannot do it: no targets. */
  readonly incapable: number;
  /** Those of them that are canaries by their label. */
  readonly incapableCanaries: number;
  /** Devices that have the labels and are in no allowed group: no targets. */
  readonly unauthorized: number;
  readonly deadlineSeconds: number;
  /** Ids of all targets, canaries first. */
  readonly devices: readonly string[];
  /** Where the groups are taken from that were counted with; an operator may be told to take them from elsewhere. */
  readonly groupsFrom: "Device.spec.groups";
}

/**
 * The reason with which a run would fail before any device upgrades; `undefined` when it would start.
 *
 * @param preview Its preview
 */
export function earlyFailure(
  { incapableCanaries, targets }: RunPreview,
): "NoTargets" | "CanaryIncapable" | undefined {
  if (targets === 0) return "NoTargets";
  return incapableCanaries > 0 ? "CanaryIncapable" : undefined;
}

/**
 * Previews a run.
 *
 * @param spec Its spec
 * @param devices All devices
 */
export function previewRun(spec: TaskRunSpec, devices: Iterable<Device>): RunPreview {
  const collector = new TargetCollector(spec);
  const online = new Set<string>();
  const unknown = new Set<string>();
  let unauthorized = 0;
  for (const { metadata: { labels = {}, name: id }, spec: { groups }, status } of devices) {
    if (spec.targetSelector.matchExpressions !== undefined || !labelsMatch(spec.targetSelector, labels)) continue;
    if (!spec.allowedGroups.some((group) => groups.includes(group))) unauthorized++;
    if (status?.liveness === "Online") online.add(id);
    if (status?.capabilities === undefined) unknown.add(id);
    // It may say that it can, and then it is one.
    const capabilities = status?.capabilities ?? [APT_FULL_UPGRADE_V1];
    collector.add({ id, groups, labels, capabilities, hasSharedId: status?.sharedIdSince !== undefined });
  }
  const { canaries, leftOut, others } = collector.targets();
  const targets = [...canaries, ...others];
  return {
    targets: targets.length,
    canaries: canaries.length,
    offline: targets.filter((id) => !online.has(id)).length,
    unknown: targets.filter((id) => unknown.has(id)).length,
    incapable: leftOut.length,
    incapableCanaries: leftOut.filter(({ isCanary }) => isCanary).length,
    unauthorized,
    deadlineSeconds: spec.deadlineSeconds,
    devices: targets,
    groupsFrom: "Device.spec.groups",
  };
}
