/**
 * Tells the author of a resource that the operator cannot read it. No controller sees such a resource, so its status would
 * go on describing the last spec that worked. Devices keep what they run.
 *
 * @module
 */
import type { Condition, ResourceKind } from "../../contracts/resource.ts";
import { isTerminalRun, type TaskRunStatus } from "../../contracts/task_run.ts";
import { type ConditionInput, isRefusal, nextConditions } from "../../fleet/conditions.ts";
import { INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import type { UnreadableResource } from "../../fleet/resource_store.ts";
import { getOrSalvage, isUnreadable, remainsOf } from "../../fleet/stores/unreadable.ts";
import type { OperatorContext, Queue } from "./context.ts";
import { wasObserved } from "../runtime/observe.ts";

export class Refusals {
  readonly #context: OperatorContext;
  readonly #queue: Queue;

  constructor(context: OperatorContext) {
    this.#context = context;
    this.#queue = context.queue("unreadable", (key) => this.#reconcile(key));
  }

  /** Takes any entry of any informer. */
  see(entry: object): void {
    const { remains } = entry as { readonly remains?: UnreadableResource };
    if (remains !== undefined) this.#queue.add(`${remains.kind}/${remains.metadata.name}`);
  }

  async #reconcile(key: string): Promise<number | null> {
    const { foreignWriteSettleMs, store, time } = this.#context;
    const [kind, name] = key.split("/") as [ResourceKind, string];
    const stored = await getOrSalvage(store, kind, name);
    const status = stored !== null && isUnreadable(stored) ? refusedStatus(stored, time.nowMs()) : undefined;
    if (stored === null || status === undefined) return null;
    const written = await store.replaceStatus(kind, name, status, stored.metadata.resourceVersion)
      .catch((error) => ({ ok: true, resource: remainsOf(error) }));
    return written.ok || wasObserved(written) ? null : foreignWriteSettleMs;
  }
}

/** Undefined if there is nothing to write. Counts, and what the status remembers of failures and rollouts, stay. */
export function refusedStatus(
  { kind, metadata: { generation }, problem, status }: UnreadableResource,
  nowMs: number,
): UnreadableResource["status"] {
  // A newer operator may have understood this spec. If both insisted, they would overwrite each other for ever.
  if (status?.observedGeneration === generation && (problem.startsWith("spec") || isRefusal(status))) return undefined;
  if (kind === "TaskRun" && status !== undefined && isTerminalRun((status as TaskRunStatus).phase)) return undefined;
  const refused = { status: "False", reason: "NotAccepted", message: "the operator cannot read the spec" } as const;
  const stated: ConditionInput[] = [{ type: "Accepted", status: "False", reason: "InvalidSpec", message: problem }];
  if (kind === "AgentRelease" || kind === "FleetDeployment") {
    stated.push({ type: "Ready", ...refused }, { type: "Progressing", ...refused });
  }
  const conditions: Condition[] = nextConditions(status?.conditions, stated, nowMs, generation);
  // As with any schedule that is not accepted, no tick is due, and none is made up for later.
  const { cron: _cron, nextTick: _nextTick, ...kept }: Record<string, unknown> = status ??
    { ...INITIAL_STATUSES[kind], ...kind === "Device" && { livenessSince: new Date(nowMs).toISOString() } };
  return { ...kept, conditions, observedGeneration: generation };
}
