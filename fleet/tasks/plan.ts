/**
 * The frozen plan as documents and back (DESIGN 7, Plan): chunks of bounded size, and a manifest that names them by
 * digest.
 *
 * @module
 */
import { leftOutKey, planChunkKey, runKey } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/codec.ts";
import { sha256Hex } from "../../contracts/digest.ts";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import { PLAN_CHUNKS_AT_ONCE, TASK_PLAN_CHUNK_DEVICES_MAX, TASK_PLAN_MAX_BYTES } from "../../contracts/limits.ts";
import {
  TASK_PLAN_SCHEMA,
  type TaskLeftOut,
  taskLeftOut,
  type TaskPlanChunk,
  taskPlanChunk,
  type TaskPlanManifest,
  taskPlanManifest,
  type TaskRun,
} from "../../contracts/task_run.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { workloadOf } from "./registry.ts";
import type { LeftOutDevice, RunTargets } from "./targets.ts";

/** A frozen plan. */
export interface TaskPlan {
  readonly manifest: TaskPlanManifest;
  readonly canaries: readonly string[];
  readonly others: readonly string[];
}

/** What a plan is frozen from. */
export interface PlanInput {
  readonly run: Pick<TaskRun, "metadata" | "spec">;
  /** The planner's own, so that two of them never write one key. */
  readonly nonce: string;
  readonly targets: Pick<RunTargets, "canaries" | "others"> & {
    /** Devices that were left out. */
    readonly incapable: number;
  };
  /** When the plan is made, by the broker's clock, in ms. */
  readonly createdAtMs: number;
  /** The run's deadline, in ms. */
  readonly expiresAtMs: number;
}

/** A chunk as it is written. */
export interface PlanChunkDocument {
  readonly key: string;
  readonly bytes: Uint8Array;
}

/** A plan as it is written: the chunks in any order, the manifest after them all. */
export interface PlanDocuments {
  readonly chunks: readonly PlanChunkDocument[];
  readonly manifest: TaskPlanManifest;
}

/**
 * Makes the documents of a plan.
 *
 * @param input Its targets, at least one
 */
export function planDocuments(input: PlanInput): PlanDocuments {
  const { createdAtMs, expiresAtMs, nonce, run: { metadata, spec }, targets: { canaries, incapable, others } } = input;
  const runId = metadata.uid;
  const chunks: PlanChunkDocument[] = [];
  const digests: string[] = [];
  const add = (part: Pick<TaskPlanChunk, "canaries" | "others">): void => {
    const chunk: TaskPlanChunk = { schema: TASK_PLAN_SCHEMA, runId, nonce, index: chunks.length, ...part };
    const bytes = new TextEncoder().encode(JSON.stringify(chunk));
    chunks.push({ key: planChunkKey(runId, nonce, chunk.index), bytes });
    digests.push(sha256Hex(bytes));
  };
  const all = canaries.length + others.length;
  for (let from = 0; from < all; from += TASK_PLAN_CHUNK_DEVICES_MAX) {
    const to = from + TASK_PLAN_CHUNK_DEVICES_MAX;
    add({
      canaries: canaries.slice(from, to),
      others: others.slice(Math.max(0, from - canaries.length), Math.max(0, to - canaries.length)),
    });
  }
  return {
    chunks,
    manifest: {
      schema: TASK_PLAN_SCHEMA,
      runId,
      name: metadata.name,
      spec,
      runCreatedAt: metadata.creationTimestamp,
      nonce,
      operation: workloadOf(spec).capability,
      targets: all,
      canaries: canaries.length,
      incapable,
      chunks: digests,
      createdAt: new Date(createdAtMs).toISOString(),
      expiresAt: new Date(expiresAtMs).toISOString(),
    },
  };
}

/** Puts the chunks of a manifest together again, one after the other. */
export class PlanReader {
  readonly #manifest: TaskPlanManifest;
  readonly #canaries: string[] = [];
  readonly #others: string[] = [];
  #read = 0;

  /** @param manifest What the chunks must agree with */
  constructor(manifest: TaskPlanManifest) {
    this.#manifest = manifest;
  }

  /** Keys of the chunks, in the order in which they are taken. */
  get keys(): string[] {
    const { chunks, nonce, runId } = this.#manifest;
    return chunks.map((_, index) => planChunkKey(runId, nonce, index));
  }

  /**
   * Takes the next chunk.
   *
   * @param bytes What stands under its key; null for nothing
   * @param intern Makes equal ids one text in memory. Default keeps them as they came
   * @throws {FleetError} `E_TASK_PLAN_LOST` when it is not the chunk that the manifest names
   */
  add(bytes: Uint8Array | null, intern: (id: string) => string = (id) => id): void {
    const index = this.#read;
    if (bytes === null) throw planLost(`chunk ${index} is gone`);
    if (sha256Hex(bytes) !== this.#manifest.chunks[index]) throw planLost(`chunk ${index} has another digest`);
    const chunk = decodePart(taskPlanChunk, bytes, `chunk ${index}`);
    for (const id of chunk.canaries) this.#canaries.push(intern(id));
    for (const id of chunk.others) this.#others.push(intern(id));
    this.#read++;
  }

  /**
   * The plan, once all chunks were taken.
   *
   * @throws {FleetError} `E_TASK_PLAN_LOST` when the manifest counts other devices
   */
  plan(): TaskPlan {
    const { canaries, targets } = this.#manifest;
    if (this.#canaries.length !== canaries || this.#canaries.length + this.#others.length !== targets) {
      throw planLost("its chunks have other devices than the manifest counts");
    }
    return { manifest: this.#manifest, canaries: this.#canaries, others: this.#others };
  }
}

/** Whose devices were left out. */
export interface LeftOutList {
  readonly runId: string;
  /** The planner's own. */
  readonly nonce: string;
  /** Whether a manifest will tell the nonce; a run that fails while it is planned has none. */
  readonly isPlanned: boolean;
}

/**
 * Makes the documents about left out devices, the first one last: who finds it finds all.
 *
 * @param list Whose they are
 * @param devices The devices, in order
 */
export function leftOutDocuments(
  { isPlanned, nonce, runId }: LeftOutList,
  devices: readonly LeftOutDevice[],
): PlanChunkDocument[] {
  const parts = [...Map.groupBy(devices, ({ reason }) => reason)].flatMap(([reason, alike]) => {
    const slices = Math.ceil(alike.length / TASK_PLAN_CHUNK_DEVICES_MAX);
    return Array.from({ length: slices }, (_, slice) => {
      const from = slice * TASK_PLAN_CHUNK_DEVICES_MAX;
      return { reason, some: alike.slice(from, from + TASK_PLAN_CHUNK_DEVICES_MAX) };
    });
  });
  return parts.map(({ reason, some }, index): PlanChunkDocument => {
    const document: TaskLeftOut = {
      schema: TASK_PLAN_SCHEMA,
      runId,
      nonce,
      index,
      documents: parts.length,
      reason,
      canaries: some.filter(({ isCanary }) => isCanary).map(({ id }) => id),
      others: some.filter(({ isCanary }) => !isCanary).map(({ id }) => id),
    };
    const key = leftOutKey(runId, index > 0 || isPlanned ? nonce : null, index);
    return { key, bytes: new TextEncoder().encode(JSON.stringify(document)) };
  }).reverse();
}

/**
 * The devices of such a document.
 *
 * @param document The document
 */
export function leftOutDevices({ canaries, others, reason }: TaskLeftOut): LeftOutDevice[] {
  return [
    ...canaries.map((id) => ({ id, isCanary: true, reason })),
    ...others.map((id) => ({ id, isCanary: false, reason })),
  ];
}

/**
 * Reads the manifest of a run; null when there is none.
 *
 * @throws {FleetError} `E_TASK_PLAN_LOST` when it cannot be read; as the bucket does
 */
export async function loadManifest(plans: KvBucket, runId: string): Promise<TaskPlanManifest | null> {
  const entry = await plans.get(runKey(runId));
  if (entry === null) return null;
  const manifest = decodePart(taskPlanManifest, entry.value, "the manifest");
  if (manifest.runId !== runId) throw planLost("the manifest belongs to another run");
  return manifest;
}

/**
 * Reads the plan of a run; null when there is none.
 *
 * @param plans The bucket `task-plan`
 * @param runId UID of the run
 * @param intern Makes equal ids one text in memory
 * @throws {FleetError} `E_TASK_PLAN_LOST` when it cannot be read back whole; as the bucket does
 */
export async function loadPlan(
  plans: KvBucket,
  runId: string,
  intern?: (deviceId: string) => string,
): Promise<TaskPlan | null> {
  const manifest = await loadManifest(plans, runId);
  if (manifest === null) return null;
  const reader = new PlanReader(manifest);
  const { keys } = reader;
  for (let from = 0; from < keys.length; from += PLAN_CHUNKS_AT_ONCE) {
    const entries = await Promise.all(keys.slice(from, from + PLAN_CHUNKS_AT_ONCE).map((key) => plans.get(key)));
    for (const entry of entries) reader.add(entry?.value ?? null, intern);
  }
  return reader.plan();
}

/**
 * Reads the devices that a run has left out; null when nobody wrote them down, as operators did before there was a list.
 *
 * @param plans The bucket `task-plan`
 * @param runId UID of the run
 * @param manifest Its frozen plan; null for a run that has failed while it was planned
 * @throws {FleetError} `E_TASK_PLAN_LOST` when they cannot be read back whole; as the bucket does
 */
export async function loadLeftOut(
  plans: KvBucket,
  runId: string,
  manifest: Pick<TaskPlanManifest, "nonce"> | null,
): Promise<LeftOutDevice[] | null> {
  const first = await readLeftOut(plans, leftOutKey(runId, manifest?.nonce ?? null, 0));
  if (first === null) return null;
  const found = leftOutDevices(first);
  for (let index = 1; index < first.documents; index++) {
    const next = await readLeftOut(plans, leftOutKey(runId, first.nonce, index));
    if (next === null) throw planLost(`list ${index} of the devices that were left out is gone`);
    for (const device of leftOutDevices(next)) found.push(device);
  }
  return found;
}

async function readLeftOut(plans: KvBucket, key: string): Promise<TaskLeftOut | null> {
  const entry = await plans.get(key);
  return entry === null ? null : decodePart(taskLeftOut, entry.value, "the list of devices left out");
}

function decodePart<T>(decoder: Decoder<T>, bytes: Uint8Array, what: string): T {
  try {
    return decodeBytes(decoder, bytes, TASK_PLAN_MAX_BYTES);
  } catch (error) {
    throw isFleetError(error, "E_DECODE") ? planLost(`${what}: ${error.message}`) : error;
  }
}

function planLost(why: string): FleetError {
  return new FleetError(`Cannot read the frozen plan: ${why}`, { code: "E_TASK_PLAN_LOST", failureClass: "internal" });
}
