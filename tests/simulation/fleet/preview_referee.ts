/**
 * The promise that previews come true. In a quiet fleet, they say exactly who starts. In any other, no more start than
 * they say, unless a device comes back meanwhile.
 *
 * @module
 */
import { assert } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { RolloutStart } from "../../../fleetctl/changes/rollout_preview.ts";
import { DEPLOYMENTS, type Kind, KINDS } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { namesOf, type Truth } from "./truth.ts";
import type { World } from "./world.ts";

/** An install takes longer, so nothing that starts in this time depends on how another device has fared. */
export const PREVIEW_S = 15;
/** How long it may take until a status shows that a device is back. */
const RETURN_SHOWS_WITHIN_MS = 45_000;

/** Make one just before the command, and let it judge {@link PREVIEW_S} later. */
export class PreviewReferee {
  readonly #world: World;
  readonly #truth: Truth;
  readonly #kind: Kind;
  readonly #sinceMs: number;
  readonly #orders: ReadonlyMap<string, string>;
  readonly #wasQuiet: boolean;
  readonly #wasBusy: boolean;

  constructor(world: World, truth: Truth, kind: Kind) {
    this.#world = world;
    this.#truth = truth;
    this.#kind = kind;
    this.#sinceMs = world.nowMs();
    this.#orders = this.#presentOrders();
    // An agent pulls one image at a time, so one deployment delays the other.
    const rivals = kind === "release" ? [kind] : DEPLOYMENTS;
    this.#wasBusy = world.machines.values().some((machine) => rivals.some((rival) => machine.isBusyWith(rival)));
    this.#wasQuiet = !this.#wasBusy && this.#isEverybodyThere();
  }

  /** @param start From `apply --dry-run -o json` */
  judgeApply({ canaries, queued, returning, wave }: RolloutStart): void {
    if (this.#hasAnybodyReturned()) return;
    const started = this.#truth.startedSince(this.#kind, this.#sinceMs);
    const predicted = canaries.length + wave + returning;
    const problem = `the preview of the ${this.#kind} had canaries [${canaries}], a wave of ${wave} and ` +
      `${returning} returning, but ${started.length} started: ${namesOf(started)}`;
    if (!this.#isQuiet()) return assert(started.length <= predicted + queued, problem);
    // A device that has just failed to download an image which the change keeps starts only after its pause.
    const pausing = this.#told().filter((machine) => !machine.canDownload && machine.isFailing(this.#kind));
    const reached = new Set([...started, ...pausing].map(({ id }) => id));
    assert(
      started.length <= predicted && predicted <= reached.size && canaries.every((id) => reached.has(id)),
      problem,
    );
  }

  /**
   * The text of `undo`, `retry` and `proceed` gives bounds: a device that has the content already is told, starts
   * nothing, and frees its slot at once.
   *
   * @param mayWiden Whether a soak that goes on may end at any moment, and let the next devices start
   */
  judgeDryRun(text: string, mayWiden: boolean): void {
    if (this.#hasAnybodyReturned()) return;
    const count = (lines: RegExp) => text.matchAll(lines).reduce((sum, [, devices]) => sum + Number(devices), 0);
    const atOnce = count(/(?:at once|canaries first|wave|soaks|are over): (\d+) device/g);
    const queued = count(/allows: (\d+) device/g);
    const told = this.#told();
    const started = this.#truth.startedSince(this.#kind, this.#sinceMs);
    const problem = `${told.length} were told and ${started.length} started, against the dry run\n${text}`;
    assert(mayWiden || this.#wasBusy || started.length <= atOnce + queued, problem);
    assert(!this.#isQuiet() || told.length >= atOnce, problem);
  }

  #isQuiet(): boolean {
    // A pull for the other deployment may have begun in the same moment, also one that a failed device repeats.
    const others = this.#kind === "release" ? [] : DEPLOYMENTS.filter((kind) => kind !== this.#kind);
    const isDelayed = this.#world.machines.values()
      .some((machine) => others.some((kind) => machine.isBusyWith(kind) || machine.isFailing(kind)));
    return this.#wasQuiet && !isDelayed && this.#isEverybodyThere();
  }

  #isEverybodyThere(): boolean {
    return this.#world.machines.values().every((machine) =>
      machine.isOnline && KINDS.every((kind) => !machine.runs[kind]?.restarts)
    );
  }

  #hasAnybodyReturned(): boolean {
    return this.#world.machines.values()
      .some(({ contact }) => contact.isOnline && contact.sinceMs > this.#sinceMs - RETURN_SHOWS_WITHIN_MS);
  }

  /** The devices whose orders have changed since the preview. */
  #told(): Machine[] {
    const orders = this.#presentOrders();
    return [...this.#world.machines.values()].filter(({ id }) => orders.get(id) !== this.#orders.get(id));
  }

  /** What each device has been told to do. */
  #presentOrders(): Map<string, string> {
    const bucket = this.#kind === "release" ? BUCKETS.upgradeIntent : BUCKETS.desiredState;
    const decoder = new TextDecoder();
    const orderOf = (id: string) =>
      [...this.#world.inbox(bucket, id).values()].map((one) => decoder.decode(one)).join();
    return new Map(this.#world.machines.keys().map((id) => [id, orderOf(id)]));
  }
}
