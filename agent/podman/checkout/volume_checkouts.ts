/**
 * Brings volumes to the files of their `checkout`: reads the record, surveys the volume, and executes the plan.
 * `history.ts` defines the terms with an example.
 *
 * A mounted file cannot be replaced, so a checkout writes real files. Like Git, it touches only the paths whose digests
 * change. The price is that devices with the same version can have different files.
 *
 * Podman's own upload leaves half a file when it is interrupted, and cannot delete. So a short-lived container mounts
 * the volume and runs the host's own `sh`, and the application's image needs no shell.
 *
 * All containers that mount a checkout must carry the same files. Any change of the files thus stops them all, and no
 * program sees a mix of two versions. The price is that each copy counts towards the workload's size.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { ShippedFiles } from "../../../contracts/support/volume_archive.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { checkoutFilesOf } from "../../../lib/packed_files.ts";
import { engineError, ignoreRefusal } from "../engine_error.ts";
import type { CheckoutRequest, Checkouts, SavedEdit } from "../port.ts";
import { withProgress } from "../with_progress.ts";
import { afterInterruption, evidenceOf, savedEditsOf } from "./history.ts";
import {
  foldersOf,
  type Goal,
  isReached,
  making,
  needsImageOwner,
  planCheckout,
  planSavingReplaced,
  recording,
} from "./plan_checkout.ts";
import { locationsToSurvey } from "./plan_steps.ts";
import {
  type CheckoutRecord,
  firstRecord,
  idOf,
  inData,
  MOUNTED_FILE,
  NO_CHECKOUT,
  parseRecord,
  ROOT_OWNER,
  treeOf,
} from "./record.ts";
import { contentsToRestore } from "./returns.ts";
import type { CheckoutStorage, Operation } from "./storage.ts";

export class VolumeCheckouts implements Checkouts {
  readonly #storage: CheckoutStorage;
  readonly #clock: Clock;
  /** A rollback runs beside the workload loop, and both check out. */
  readonly #mutex = new Mutex();
  /** The record of each volume, as it was last read. */
  readonly #records = new Map<string, CheckoutRecord | undefined>();

  constructor(storage: CheckoutStorage, clock: Clock) {
    this.#storage = storage;
    this.#clock = clock;
  }

  apply(request: CheckoutRequest, onProgress = () => {}): Promise<void> {
    return withProgress(this.#clock, onProgress, () => this.#apply(request));
  }

  async #apply(request: CheckoutRequest): Promise<void> {
    const goal = goalOf(request);
    await this.#mutex.runExclusive(async () => {
      const record = await this.#readFor(request);
      const withRoom = (work: () => Promise<void>) =>
        this.#storage.withRoom(work, { isReturn: goesBack(record, goal) });
      const { file, source } = request.volume;
      if (file !== undefined && await this.#storage.isOnlyLink(source, MOUNTED_FILE)) {
        await withRoom(() => this.#saveReplaced(goal, file));
      }
      if (!isReached(record, goal)) await withRoom(() => this.#reach(goal));
      if (file !== undefined && !await this.#storage.isSameFile(source, inData(file), MOUNTED_FILE)) {
        const link: Operation = { kind: "link", at: inData(file), to: MOUNTED_FILE };
        await withRoom(() => this.#storage.execute(source, [link, { kind: "sync" }]));
      }
      await this.#makeMountPoints(request);
    });
  }

  /** Reads the record of a request's volume. */
  async #readFor({ volume }: CheckoutRequest): Promise<CheckoutRecord | undefined> {
    try {
      return await this.#read(volume.source);
    } catch (error) {
      // Most volumes have never had a checkout, and must not depend on one.
      if (volume.checkout !== undefined) throw error;
      ignoreRefusal(error);
      return undefined;
    }
  }

  async #reach(goal: Goal): Promise<void> {
    const { deploymentId, volume: { source } } = goal;
    const settled = await this.#readToChange(goal);
    const survey = await this.#storage.survey(source, locationsToSurvey(settled, goal));
    const record = settled ?? firstRecord(deploymentId, survey.found.get("data"));
    const imageOwner = needsImageOwner(record, goal) ? await this.#storage.imageOwner(goal) : undefined;
    await this.#storage.execute(source, planCheckout(record, goal, { survey, imageOwner, now: this.#now() }));
    await this.#read(source);
  }

  /** Saves what containers have written to their single file, which something else has replaced in the volume. */
  async #saveReplaced(goal: Goal, file: string): Promise<void> {
    const { deploymentId, volume: { source } } = goal;
    const settled = await this.#readToChange(goal);
    const survey = await this.#storage.survey(source, ["data", inData(file), MOUNTED_FILE]);
    const record = settled ?? firstRecord(deploymentId, survey.found.get("data"));
    await this.#storage.execute(source, planSavingReplaced(record, file, { survey, now: this.#now() }));
    await this.#read(source);
  }

  /** Reads the record of a volume that is about to change. The result has no pending checkout. */
  async #readToChange(goal: Goal): Promise<CheckoutRecord | undefined> {
    const stored = await this.#read(goal.volume.source);
    await this.#requireNoOtherHolder(stored, goal);
    return stored?.pending === undefined ? stored : await this.#settle(goal.volume.source, stored);
  }

  #now(): string {
    return new Date(this.#clock.nowMs()).toISOString();
  }

  /** Refuses the checkout while a container of another deployment has its own checkout of the volume. */
  async #requireNoOtherHolder(record: CheckoutRecord | undefined, { deploymentId, volume }: Goal): Promise<void> {
    if (record === undefined || record.deploymentId === deploymentId) return;
    if (!await this.#storage.isHeldBy(volume.source, record.deploymentId)) return;
    throw engineError(
      "E_ENGINE_REFUSED",
      `Cannot check out ${volume.source}: another deployment has a checkout of that volume; rename the volume`,
    );
  }

  /** Records how far an interrupted checkout has come. The next one destroys the evidence when it stages its files. */
  async #settle(volume: string, record: CheckoutRecord): Promise<CheckoutRecord> {
    const settled = afterInterruption(record, await this.#storage.survey(volume, evidenceOf(record)));
    await this.#storage.execute(volume, [recording(settled)]);
    return settled;
  }

  /** A refusal is ignored, because the mount points usually exist, and the container's start tells if they do not. */
  async #makeMountPoints({ mountPoints, volume }: CheckoutRequest): Promise<void> {
    if (mountPoints.length === 0) return;
    const operations = mountPoints.flatMap(({ isFolder, path }): Operation[] => {
      const at = inData(path);
      const point: Operation[] = isFolder ? making([at], ROOT_OWNER) : [{ kind: "make-file", at }];
      return [...making(foldersOf([at]), ROOT_OWNER), ...point];
    });
    await this.#storage.withRoom(() => this.#storage.execute(volume.source, operations)).catch(ignoreRefusal);
  }

  async load(volumes: readonly string[]): Promise<void> {
    for (const volume of volumes.filter((one) => !this.#records.has(one))) {
      try {
        await this.#mutex.runExclusive(() => this.#read(volume));
      } catch (error) {
        // The next call tries again.
        if (!isFleetError(error)) throw error;
      }
    }
  }

  savedEdits(volume: string, deploymentId: string): SavedEdit[] {
    const record = this.#records.get(volume);
    return record?.deploymentId === deploymentId ? savedEditsOf(volume, record) : [];
  }

  /** What an archive must know of a volume's checkout. Undefined if the volume has none. */
  async shippedFiles(volume: string): Promise<ShippedFiles | undefined> {
    const record = parseRecord(await this.#storage.readRecord(volume));
    if (record === undefined || record.treeId === NO_CHECKOUT) return undefined;
    return { tree: record.tree, owners: record.owners };
  }

  /** The paths in a volume that hold shipped files, or are about to. */
  async shippedPaths(volume: string): Promise<Set<string>> {
    const record = parseRecord(await this.#storage.readRecord(volume));
    const arriving = record?.pending?.steps.map(({ entry }) => entry.path) ?? [];
    return new Set([...Object.keys(record?.tree ?? {}), ...arriving]);
  }

  async #read(volume: string): Promise<CheckoutRecord | undefined> {
    const record = parseRecord(await this.#storage.readRecord(volume));
    this.#records.set(volume, record);
    return record;
  }
}

/** Unpacks the files of a request. */
function goalOf(request: CheckoutRequest): Goal {
  const { checkout } = request.volume;
  const files = checkoutFilesOf(checkout ?? {});
  const tree = treeOf(files);
  return { ...request, files, tree, treeId: checkout === undefined ? NO_CHECKOUT : idOf(tree) };
}

/** Whether a checkout is a rollback, or a return that restores something. */
function goesBack(record: CheckoutRecord | undefined, goal: Goal): boolean {
  if (goal.failure !== undefined) return true;
  return record !== undefined && contentsToRestore(record, goal).size > 0;
}
