/**
 * Counts the resources that the operator cannot decode, and writes the error into their status. No controller sees such
 * a resource, so its status would otherwise still describe the last valid spec. Devices keep what they run.
 *
 * @module
 */
import { type Condition, RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { isTerminalRun, type TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { type ConditionInput, isRefusal, nextConditions } from "../../fleet/resources/conditions.ts";
import type { UnreadableResource } from "../../fleet/ports/resource_store.ts";
import { INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import { getOrSalvage, isUnreadable, readablePartsOf } from "../../fleet/stores/unreadable.ts";
import type { Entry, Source } from "../../lib/informer.ts";
import { wasObserved } from "../runtime/observe.ts";
import type { OperatorContext, Queue } from "./context.ts";

export class UnreadableResources {
  readonly #context: OperatorContext;
  readonly #queue: Queue;
  /** The names of the unreadable resources, by kind. */
  readonly #names = new Map<string, Set<string>>();

  constructor(context: OperatorContext) {
    this.#context = context;
    this.#queue = context.queue("unreadable", (key) => this.#reconcile(key));
  }

  get size(): number {
    return this.#names.values().reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Wraps a watch of resources to record which of them are unreadable. Returns `source` unwrapped if it watches
   * something other than resources, or if its kind is already tracked.
   */
  track<E extends Entry>(source: Source<E>): Source<E> {
    const { name } = source;
    if (this.#names.has(name) || !RESOURCE_KINDS.some((kind) => kind === name)) return source;
    const names = new Set<string>();
    this.#names.set(name, names);
    const queue = this.#queue;
    return {
      name,
      async *open(signal, onLoss) {
        names.clear();
        for await (const event of await source.open(signal, onLoss)) {
          if (event.kind === "restarted") names.clear();
          if (event.kind === "entry") {
            names["problem" in event.entry ? "add" : "delete"](event.entry.key);
            if ("remains" in event.entry) queue.add(`${name}/${event.entry.key}`);
          }
          yield event;
        }
      },
    };
  }

  async #reconcile(key: string): Promise<number | null> {
    const { foreignWriteSettleMs, store, time } = this.#context;
    const [kind, name] = key.split("/") as [ResourceKind, string];
    const stored = await getOrSalvage(store, kind, name);
    const status = stored !== null && isUnreadable(stored) ? refusedStatus(stored, time.nowMs()) : undefined;
    if (stored === null || status === undefined) return null;
    const written = await store.replaceStatus(kind, name, status, stored.metadata.resourceVersion)
      .catch((error) => ({ ok: true, resource: readablePartsOf(error) }));
    return written.ok || wasObserved(written) ? null : foreignWriteSettleMs;
  }
}

/**
 * Returns the status that marks an unreadable resource as not accepted, or undefined if there is nothing to write. It
 * keeps the stored status's device counts, failures and rollout progress.
 */
export function refusedStatus(
  { field = "", kind, metadata: { generation }, problem, status }: UnreadableResource,
  nowMs: number,
): UnreadableResource["status"] {
  // Keep a status that already describes this generation of the spec. A newer operator version that can read the spec
  // could have written it. If this process replaced it, the two would overwrite each other for ever.
  if (status?.observedGeneration === generation && (field.startsWith("spec") || isRefusal(status))) return undefined;
  if (kind === "TaskRun" && status !== undefined && isTerminalRun((status as TaskRunStatus).phase)) return undefined;
  const refused = { status: "False", reason: "NotAccepted", message: "the operator cannot read the spec" } as const;
  const stated: ConditionInput[] = [{ type: "Accepted", status: "False", reason: "InvalidSpec", message: problem }];
  if (kind === "AgentRelease" || kind === "FleetDeployment") {
    stated.push({ type: "Ready", ...refused }, { type: "Progressing", ...refused });
  }
  const conditions: Condition[] = nextConditions(status?.conditions, stated, nowMs, generation);
  // Drop a schedule's `cron` and `nextTick`, so that it starts no run now and does not catch up on missed runs later.
  const { cron: _cron, nextTick: _nextTick, ...kept }: Record<string, unknown> = status ??
    { ...INITIAL_STATUSES[kind], ...kind === "Device" && { livenessSince: new Date(nowMs).toISOString() } };
  return { ...kept, conditions, observedGeneration: generation };
}
