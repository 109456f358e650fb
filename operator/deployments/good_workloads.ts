/**
 * Keeps the last good workloads of each deployment and its latest round of values, beside its rollout record.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import {
  GOOD_WORKLOADS_PREFIX,
  GOOD_WORKLOADS_SCHEMA,
  goodWorkloads,
  type ValueRound,
} from "../../contracts/deployment_rollout.ts";
import { defined } from "../../contracts/defined.ts";
import type { DesiredDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceName } from "../../contracts/formats.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { OperatorContext } from "../controller/context.ts";
import { compareAndSet, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";

const BUCKET = BUCKETS.releaseRollout;
const NONE: readonly DesiredDeployment[] = [];

interface Stored {
  /** Undefined if the document cannot be read. It is then rebuilt like a lost one. */
  readonly entries: readonly DesiredDeployment[] | undefined;
  readonly round: ValueRound | undefined;
  readonly revision: number | null;
}

type OnChange = (name: string, isNewRound: boolean) => void;

/** By the name of the deployment. */
export class GoodWorkloadStore {
  readonly #context: OperatorContext;
  readonly #onChange: OnChange;
  readonly #stored = new Map<string, Stored>();

  constructor(context: OperatorContext, onChange: OnChange) {
    const { bucket, inform, malformed } = this.#context = context;
    this.#onChange = onChange;
    const onEvent = (key: string, entry: BusEntry | null) => {
      const name = malformed.decodeKey(BUCKET, key.slice(GOOD_WORKLOADS_PREFIX.length), resourceName);
      if (name !== undefined) this.#take(name, entry);
    };
    const source = bucketSource("good-workloads", () => bucket(BUCKET), `${GOOD_WORKLOADS_PREFIX}>`);
    inform(source, {
      cachedKeys: () => new Set(this.#stored.keys().map((name) => GOOD_WORKLOADS_PREFIX + name)),
      onPut: (entry) => onEvent(entry.key, entry),
      onDelete: (key) => onEvent(key, null),
    });
  }

  /** Those of an earlier deployment with the same name do not count. */
  of(name: string, uid: string): readonly DesiredDeployment[] {
    const entries = this.#stored.get(name)?.entries;
    return entries?.[0]?.deploymentId === uid ? entries : NONE;
  }

  roundOf(name: string, uid: string): ValueRound | undefined {
    const round = this.#stored.get(name)?.round;
    return round?.deploymentId === uid ? round : undefined;
  }

  /** Reads the bucket, because the watch may lag. @returns whether the cache was right */
  async refresh(name: string): Promise<boolean> {
    const revision = this.#stored.get(name)?.revision ?? null;
    const entry = await (await this.#context.bucket(BUCKET)).get(GOOD_WORKLOADS_PREFIX + name);
    if ((entry?.revision ?? null) === revision) return true;
    // The watch may have overtaken the read.
    if ((this.#stored.get(name)?.revision ?? null) === revision) this.#take(name, entry);
    return false;
  }

  isStored(name: string): boolean {
    return this.#stored.get(name)?.entries !== undefined;
  }

  /** @returns false if another operator was first */
  async write(name: string, entries: readonly DesiredDeployment[], round?: ValueRound): Promise<boolean> {
    const [bucket, key] = [await this.#context.bucket(BUCKET), GOOD_WORKLOADS_PREFIX + name];
    const revision = this.#stored.get(name)?.revision ?? null;
    const result = await compareAndSet(
      bucket,
      key,
      documentBytes(defined({ schema: GOOD_WORKLOADS_SCHEMA, entries, round })),
      revision,
    );
    if (!result.ok && !wasObserved(result)) {
      this.#take(name, await bucket.get(key));
      return false;
    }
    // Observe mode carries on as if it had written, to show the entries that would follow.
    this.#put(name, { entries, round, revision: result.ok ? result.revision : revision });
    return true;
  }

  async remove(name: string): Promise<void> {
    const revision = this.#stored.get(name)?.revision ?? null;
    if (revision !== null) await (await this.#context.bucket(BUCKET)).delete(GOOD_WORKLOADS_PREFIX + name, revision);
    else this.#stored.delete(name);
  }

  #take(name: string, entry: BusEntry | null): void {
    if (this.#stored.get(name)?.revision === entry?.revision) return;
    if (entry === null) return this.#put(name, undefined);
    const { problem, value } = tryDecode(() => decodeBytes(goodWorkloads, entry.value, documentMaxBytes(BUCKET)));
    this.#context.malformed.report(BUCKET, entry.key, problem);
    this.#put(name, { entries: value?.entries, round: value?.round, revision: entry.revision });
  }

  #put(name: string, stored: Stored | undefined): void {
    const isNewRound = this.#stored.get(name)?.round?.id !== stored?.round?.id;
    if (stored === undefined) this.#stored.delete(name);
    else this.#stored.set(name, stored);
    this.#onChange(name, isNewRound);
  }
}
