/**
 * Encodes and loads the plan of a task run: the fixed list of devices to upgrade or reboot. The list is stored in
 * size-limited chunks, with a manifest that holds each chunk's digest.
 *
 * Two more lists are stored with it: the devices that were excluded, and the deployments that were healthy on the
 * canaries beforehand (the "baseline").
 *
 * @module
 */
import { leftOutKey, planChunkKey, runKey } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { TASK_PLAN_CHUNK_DEVICES_MAX, TASK_PLAN_MAX_BYTES } from "../../contracts/core/limits.ts";
import {
  baselineKey,
  type DeploymentBaseline,
  deploymentBaseline,
  TASK_PLAN_SCHEMA,
  type TaskLeftOut,
  taskLeftOut,
  type TaskPlanChunk,
  taskPlanChunk,
  type TaskPlanManifest,
  taskPlanManifest,
  type TaskRun,
} from "../../contracts/tasks/task_run.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { LeftOutDevice, TaskPlan } from "../ports/fleet_access.ts";
import { workloadOf } from "./registry.ts";
import type { RunTargets } from "./targets.ts";

/** The maximum number of a plan's chunks that are read or written in parallel. It trades round trips against memory. */
export const PLAN_CHUNKS_AT_ONCE = 8;

interface PlanInput {
  readonly run: Pick<TaskRun, "metadata" | "spec">;
  /**
   * A unique ID for this attempt to plan the run. It is part of the keys under which the plan's chunks are stored, so
   * two operator processes never write to the same key.
   */
  readonly nonce: string;
  readonly targets: Pick<RunTargets, "canaries" | "others"> & {
    readonly incapable: number;
  };
  readonly baseline?: readonly DeploymentBaseline[];
  /** When the plan was made, by the NATS server's clock. */
  readonly createdAtMs: number;
  readonly expiresAtMs: number;
}

export interface PlanChunkDocument {
  readonly key: string;
  readonly bytes: Uint8Array;
}

/**
 * A task's device list, encoded for storage. Write the chunks first, in any order, and then the manifest that lists
 * them.
 */
export interface PlanDocuments {
  readonly chunks: readonly PlanChunkDocument[];
  readonly manifest: TaskPlanManifest;
}

/** Encodes a plan as chunks and a manifest. The plan must have at least one target. */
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
  const baseline = (input.baseline ?? []).flatMap(splitBaseline).map((part, index) => ({
    key: baselineKey(runId, nonce, index),
    bytes: new TextEncoder().encode(JSON.stringify(part)),
  }));
  return {
    chunks: [...chunks, ...baseline],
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
      ...baseline.length > 0 && { baselineParts: baseline.length },
      createdAt: new Date(createdAtMs).toISOString(),
      expiresAt: new Date(expiresAtMs).toISOString(),
    },
  };
}

/** Splits the list of canaries on which a deployment was healthy, so that each part fits into a document. */
function splitBaseline({ canaries, ...deployment }: DeploymentBaseline): DeploymentBaseline[] {
  const parts: DeploymentBaseline[] = [];
  for (let from = 0; from < canaries.length; from += TASK_PLAN_CHUNK_DEVICES_MAX) {
    parts.push({ ...deployment, canaries: canaries.slice(from, from + TASK_PLAN_CHUNK_DEVICES_MAX) });
  }
  return parts;
}

/** Reassembles a plan from its chunks and verifies them against the manifest. */
export class PlanReader {
  readonly #manifest: TaskPlanManifest;
  readonly #canaries: string[] = [];
  readonly #others: string[] = [];
  #read = 0;

  constructor(manifest: TaskPlanManifest) {
    this.#manifest = manifest;
  }

  /** The chunks' keys, in the order that {@link add} expects. */
  get keys(): string[] {
    const { chunks, nonce, runId } = this.#manifest;
    return chunks.map((_, index) => planChunkKey(runId, nonce, index));
  }

  /**
   * Verifies the next chunk of the device list, and appends its devices to the plan.
   *
   * @param bytes Null if the chunk is missing
   * @param intern Deduplicates device id strings, to save memory
   * @throws {FleetError} `E_TASK_PLAN_LOST` if the chunk is missing, is malformed or has the wrong digest
   */
  add(bytes: Uint8Array | null, intern: (id: string) => string = (id) => id): void {
    const index = this.#read;
    if (bytes === null) throw planLost(`chunk ${index} is gone`);
    if (sha256Hex(bytes) !== this.#manifest.chunks[index]) throw planLost(`chunk ${index} does not match its digest`);
    const chunk = decodePart(taskPlanChunk, bytes, `chunk ${index}`);
    for (const id of chunk.canaries) this.#canaries.push(intern(id));
    for (const id of chunk.others) this.#others.push(intern(id));
    this.#read++;
  }

  /**
   * Returns the assembled plan. Call it after adding every chunk.
   *
   * @throws {FleetError} `E_TASK_PLAN_LOST` if the chunks contain more or fewer devices or canaries than the manifest
   * says
   */
  plan(): TaskPlan {
    const { canaries, targets } = this.#manifest;
    if (this.#canaries.length !== canaries || this.#canaries.length + this.#others.length !== targets) {
      throw planLost("its chunks do not match the manifest's device counts");
    }
    return { manifest: this.#manifest, canaries: this.#canaries, others: this.#others };
  }
}

interface LeftOutList {
  readonly runId: string;
  readonly nonce: string;
  /**
   * False if the run failed during planning, and so has no plan manifest. Readers normally look up `nonce` in the
   * manifest to find the list of excluded devices. Without a manifest, the key of the list's first document omits the
   * nonce.
   */
  readonly isPlanned: boolean;
}

/**
 * Encodes the devices excluded from a task run as numbered documents. Write them in the returned order. Document 0
 * comes last, so its presence tells readers that the list is complete.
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

export function leftOutDevices({ canaries, others, reason }: TaskLeftOut): LeftOutDevice[] {
  return [
    ...canaries.map((id) => ({ id, isCanary: true, reason })),
    ...others.map((id) => ({ id, isCanary: false, reason })),
  ];
}

/**
 * Reads the manifest of a run; null when there is none.
 *
 * @throws {FleetError} `E_TASK_PLAN_LOST` when it is malformed, or the bucket's error
 */
export async function loadManifest(plans: KvBucket, runId: string): Promise<TaskPlanManifest | null> {
  const entry = await plans.get(runKey(runId));
  if (entry === null) return null;
  const manifest = decodePart(taskPlanManifest, entry.value, "the manifest");
  if (manifest.runId !== runId) throw planLost("the manifest belongs to another task");
  return manifest;
}

/**
 * Reads the plan that lists a task run's devices. Returns null if there is none.
 *
 * @param intern Deduplicates device id strings, to save memory
 * @throws {FleetError} `E_TASK_PLAN_LOST` if the plan is incomplete or malformed, or the bucket's error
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
  const baseline = await loadBaseline(plans, manifest);
  return { ...reader.plan(), ...baseline.length > 0 && { baseline } };
}

async function loadBaseline(plans: KvBucket, manifest: TaskPlanManifest): Promise<DeploymentBaseline[]> {
  const { baselineParts = 0, nonce, runId } = manifest;
  const parts: DeploymentBaseline[] = [];
  for (let index = 0; index < baselineParts; index++) {
    const what = `list ${index} of the canaries' deployments`;
    const entry = await plans.get(baselineKey(runId, nonce, index));
    if (entry === null) throw planLost(`${what} is gone`);
    parts.push(decodePart(deploymentBaseline, entry.value, what));
  }
  return parts;
}

/**
 * Reads the list of devices that were excluded from a task run. Returns null if there is no list, as with runs from
 * older operator versions.
 *
 * @param manifest Null for a run that failed during planning
 * @throws {FleetError} `E_TASK_PLAN_LOST` when the list is incomplete or malformed, or the bucket's error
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
