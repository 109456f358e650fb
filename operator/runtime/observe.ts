/**
 * Implements observe mode, in which the operator process prints its writes instead of making them. Reads work as usual.
 * Each write is printed as one JSON line. It then fails like a compare-and-set conflict, so that the caller does not
 * cache a value that was never stored.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS, leftOutKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import { FLEET_SIZE_DEFAULT } from "../../contracts/core/limits.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { aborted } from "../../lib/async.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { redactedJson, withControlsEscaped } from "../../lib/printable.ts";

/**
 * How many writes observe mode remembers per device, so as not to print them twice. That is enough for the device's
 * status, its upgrade attempts and a dozen deployments.
 */
export const OBSERVED_WRITES_PER_DEVICE = 16;
/**
 * Observe mode remembers the writes that it has printed, to avoid repeating them. This is the base size of that cache,
 * which covers releases, deployments and runs. Each device adds {@link OBSERVED_WRITES_PER_DEVICE}.
 */
export const OBSERVED_WRITES_BASE = 10_000;

const OBSERVED = { ok: false, why: "conflict" } as const;

/** Whether observe mode refused a write. The refusal looks like a conflict, but a retry would be refused too. */
export function wasObserved(result: { readonly ok: boolean }): boolean {
  return result === OBSERVED;
}

/** One JSON line of output. Scripts parse it, so the field names and the values of `write` must not change. */
interface Line {
  readonly write: string;
  /** The name of the resource, or the bucket key, that would have been written. */
  readonly name: string;
  readonly [member: string]: unknown;
}

type Report = (line: Line | null) => Promise<typeof OBSERVED>;

/**
 * Timestamp fields that are ignored when checking whether a write was already printed. Observe mode stores nothing, so
 * they differ on every reconcile.
 */
const VOLATILE_MEMBERS: ReadonlySet<string> = new Set(["livenessSince", "lastTransitionTime"]);

/**
 * Wraps a bus and a store so that nothing can be written through them.
 *
 * @param print Receives one line per write; a write that repeats unchanged is printed once
 * @param fleetSize Sizes the cache of printed writes. A full cache is emptied, so repeated writes are printed again
 */
export function makeReadOnly(
  { bus, store }: { readonly bus: Bus; readonly store: ResourceStore },
  print: (line: string) => void,
  fleetSize: number = FLEET_SIZE_DEFAULT,
): { readonly bus: Bus; readonly store: ResourceStore } {
  const printed = new Map<string, string>();
  const printedMax = OBSERVED_WRITES_BASE + OBSERVED_WRITES_PER_DEVICE * fleetSize;
  const report: Report = (line) => {
    if (line !== null) {
      const { write, name, ...details } = line;
      const key = `${write} ${name}`;
      const content = JSON.stringify(details, (member, value) => VOLATILE_MEMBERS.has(member) ? undefined : value);
      if (printed.get(key) !== content) print(withControlsEscaped(JSON.stringify(redactedJson(line))));
      if (printed.size >= printedMax && !printed.has(key)) printed.clear();
      printed.set(key, content);
    }
    return Promise.resolve(OBSERVED);
  };
  return { bus: readOnlyBus(bus, report), store: readOnlyStore(store, report) };
}

function readOnlyStore(store: ResourceStore, report: Report): ResourceStore {
  return {
    id: store.id,
    get: store.get.bind(store),
    list: store.list.bind(store),
    names: store.names.bind(store),
    changes: store.changes.bind(store),
    watch: store.watch.bind(store),
    create: (kind, { name }) => report({ write: `create${kind}`, name }),
    replace: (kind, { name, labels, spec }) => report({ write: `replace${kind}`, name, labels, spec }),
    replaceLabels: (kind, name, labels) => report({ write: `label${kind}`, name, labels }),
    changeSpec: (kind, name, spec) => report({ write: `change${kind}`, name, spec }),
    replaceStatus: (kind, name, status) =>
      // Omit `completedAt`. Observe mode stores nothing, so a finished run would get a new completion time on every
      // reconcile, and be printed again each time.
      report({ write: STATUS_WRITES[kind], name, status: { ...status, completedAt: undefined } }),
    delete: (kind, name) => report({ write: `delete${kind}`, name }),
  };
}

function readOnlyBus(bus: Bus, report: Report): Bus {
  return {
    bucket: async (name) => readOnlyBucket(await bindForReading(bus, name), report),
    get connected() {
      return bus.connected;
    },
    get loginInClear() {
      return bus.loginInClear;
    },
    onStatus: bus.onStatus.bind(bus),
    flush: bus.flush.bind(bus),
    clockSkewMs: bus.clockSkewMs.bind(bus),
    close: bus.close.bind(bus),
  };
}

type BucketReader = Pick<KvBucket, "get" | "name" | "snapshot" | "watch">;

/**
 * Opens a NATS bucket for reading in observe mode. Earlier versions of the operator created neither the bucket of
 * rollouts nor the optional buckets, so those read as empty if they are missing.
 */
async function bindForReading(bus: Bus, name: BucketName): Promise<BucketReader> {
  try {
    return await bus.bucket(name);
  } catch (error) {
    const isOptional = BUCKET_SPECS.some((spec) => spec.name === name && spec.optional);
    const isMissing = isFleetError(error, "E_BUS_NO_BUCKET") && (isOptional || name === BUCKETS.releaseRollout);
    if (!isMissing && !(isOptional && isFleetError(error, "E_BUS_AUTH"))) throw error;
    return {
      name,
      get: () => Promise.resolve(null),
      snapshot: () => Promise.resolve({ entries: 0, lastRevision: 0 }),
      async *watch(_filter, signal) {
        yield { kind: "current" };
        await aborted(signal);
      },
    };
  }
}

function readOnlyBucket(bucket: BucketReader, report: Report): KvBucket {
  const { name } = bucket;
  return {
    name,
    get: bucket.get.bind(bucket),
    snapshot: bucket.snapshot.bind(bucket),
    watch: bucket.watch.bind(bucket),
    put: (key, value) => report(describePut(name, key, value, null)).then(() => 0),
    create: (key, value) => report(describePut(name, key, value, null)),
    update: (key, value, revision) => report(describePut(name, key, value, revision)),
    delete: (key, revision) => report({ write: DELETIONS[name] ?? `delete ${name}`, name: key, revision }),
  };
}

const STATUS_WRITES: Readonly<Record<ResourceKind, string>> = {
  Device: "writeDeviceStatus",
  AgentRelease: "writeReleaseStatus",
  FleetDeployment: "writeDeploymentStatus",
  TaskRun: "writeRunStatus",
  TaskSchedule: "writeScheduleStatus",
};

const DELETIONS: Readonly<Partial<Record<BucketName, string>>> = {
  [BUCKETS.upgradeIntent]: "withdrawAttempt",
  [BUCKETS.desiredState]: "deleteEntry",
  [BUCKETS.deploymentStatus]: "deleteReport",
  [BUCKETS.deviceSecrets]: "withdrawSecret",
  [BUCKETS.systemUpgradeIntent]: "removeIntent",
};

/**
 * Builds the output line for a write to a bucket, or returns null if the write is not worth printing. Ids, nonces and
 * times that change on each try are left out, so that a retry gives the same line.
 */
function describePut(bucket: BucketName, name: string, value: Uint8Array, overRevision: number | null): Line | null {
  const document: Record<string, unknown> = JSON.parse(new TextDecoder().decode(value));
  switch (bucket) {
    case BUCKETS.upgradeIntent: {
      const { schema: _schema, attemptId: _attemptId, ...attempt } = document;
      return { write: "writeAttempt", name, overRevision, attempt };
    }
    case BUCKETS.releaseRollout:
      // A rollout's record is not printed, because the resource's status shows the same progress.
      return null;
    case BUCKETS.deviceHeartbeat:
      // This write only records a jump of the NATS server's clock. It changes nothing in the fleet, so it is not
      // printed.
      return null;
    case BUCKETS.desiredState:
      return name.endsWith(`.${GENERATION_TOKEN}`)
        ? { write: "putGeneration", name, entries: document.entries }
        : { write: "putEntry", name, deployment: document.name, generation: document.generation };
    case BUCKETS.deviceSecrets:
      return { write: "deliverSecret", name };
    case BUCKETS.taskPlan: {
      const { canaries, documents, expiresAt, incapable, targets } = document;
      const runId = String(document.runId);
      if (name === runId) return { write: "writePlan", name, targets, canaries, incapable, expiresAt };
      // A run's plan and its list of skipped devices each take several writes. Print one line for each: for the plan's
      // manifest (above), and for document 0 of the list.
      return name === leftOutKey(runId, null, 0) ? { write: "writeLeftOut", name: runId, documents } : null;
    }
    case BUCKETS.systemUpgradeIntent:
      return "metered" in document
        ? { write: "orderMetering", name, metered: document.metered }
        : { write: "createIntent", name, attempt: document };
    case BUCKETS.taskHistory:
      // Print only the records of task runs. Other history records repeat what the printed statuses say.
      return name === document.runId ? { write: "writeHistory", name, record: document } : null;
    default:
      return { write: `put ${bucket}`, name, document };
  }
}
