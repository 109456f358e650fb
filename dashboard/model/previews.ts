/**
 * The previews that a dashboard has shown. A confirmation names only a preview's id, so it can run nothing but the
 * command that the page showed, and runs that at most once.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import type { Effect } from "../../fleet/ports/forecast.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { CommandLine, RunCommand } from "./actions.ts";
import { readChanged, type ResourceReader, type Stamp, type Subject } from "./stamps.ts";

/** How many previews a dashboard keeps, with their results. */
export const PREVIEWS_MAX = 500;
/** How many characters the forms of those previews may have together. That is room for eight of the largest. */
export const PREVIEWS_MAX_CHARS = 8 * 1_048_576;
/** How long a preview can be confirmed, in ms. What it says of the devices' states goes out of date by itself. */
export const PREVIEW_VALID_MS = 3_600_000;

/** What a person was shown, and may confirm. */
export interface Proposal {
  readonly person: string;
  /** The path of the action's page. */
  readonly path: string;
  /** The question without its mark, such as "Undo deployment web". */
  readonly title: string;
  readonly form: URLSearchParams;
  readonly command: CommandLine;
  readonly stamps: readonly Stamp[];
  /** The dry run and what it has predicted, if the command's effect depends on resources that it does not name. */
  readonly prediction?: { readonly dryRun: CommandLine; readonly effects: readonly Effect[] } | undefined;
}

/** Why a preview is outdated: its age, a change to the resources that it names, or another effect of its command. */
export interface Outdated {
  readonly kind: "outdated";
  readonly cause: "age" | "subjects" | "effects";
  readonly changed: readonly Subject[];
}

/** How a confirmation has ended. An outdated preview has run nothing. */
export type Outcome = { readonly kind: "done" | "failed"; readonly text: string } | Outdated;

export class Preview {
  readonly id = crypto.randomUUID();
  readonly proposal: Proposal;
  readonly #clock: Clock;
  readonly #madeAtMs: number;
  #ending: Promise<void> | undefined;
  #outcome: Outcome | undefined;

  constructor(proposal: Proposal, clock: Clock) {
    this.proposal = proposal;
    this.#clock = clock;
    // The monotonic clock would stand still while a laptop sleeps.
    this.#madeAtMs = clock.nowMs();
  }

  get isConfirmed(): boolean {
    return this.#ending !== undefined;
  }

  /** Undefined until a confirmation has ended. */
  get outcome(): Outcome | undefined {
    return this.#outcome;
  }

  /** Runs the command, unless the preview is outdated or was confirmed before. Resolves once there is an outcome. */
  confirm(store: ResourceReader, run: RunCommand): Promise<void> {
    return this.#ending ??= this.#runIfCurrent(store, run)
      .catch((error): Outcome => ({ kind: "failed", text: errorText(error) }))
      .then((outcome) => void (this.#outcome = outcome));
  }

  async #runIfCurrent(store: ResourceReader, run: RunCommand): Promise<Outcome> {
    const { command, prediction, stamps } = this.proposal;
    const changed = await readChanged(store, stamps);
    if (changed.length > 0) return { kind: "outdated", cause: "subjects", changed };
    if (this.#clock.nowMs() - this.#madeAtMs > PREVIEW_VALID_MS) return { kind: "outdated", cause: "age", changed };
    if (prediction) {
      const { forecast, ok, text } = await run(prediction.dryRun);
      if (!ok) return { kind: "failed", text };
      const changed = differingEffects(prediction.effects, forecast?.effects ?? []);
      if (changed.length > 0) return { kind: "outdated", cause: "effects", changed };
    }
    const { ok, text } = await run({ ...command, stamps });
    return { kind: ok ? "done" : "failed", text };
  }
}

/** Returns the resources whose effects differ, or that only one of the lists has. */
function differingEffects(before: readonly Effect[], now: readonly Effect[]): Subject[] {
  return Map.groupBy([...before, ...now], ({ kind, name }) => qualifiedName(kind, name)).values()
    .flatMap(([one, other]) => one && one.digest !== other?.digest ? [{ kind: one.kind, name: one.name }] : [])
    .toArray();
}

/** Keeps the newest previews in memory. A restarted dashboard knows none. */
export class Previews {
  readonly #kept = new Map<string, Preview>();
  readonly #clock: Clock;
  #chars = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(proposal: Proposal): Preview {
    const preview = new Preview(proposal, this.#clock);
    this.#kept.set(preview.id, preview);
    this.#chars += charsOf(preview);
    for (const old of this.#kept.values()) {
      if (this.#kept.size <= PREVIEWS_MAX && this.#chars <= PREVIEWS_MAX_CHARS) break;
      // Somebody is waiting for the result of a command that still runs.
      if (old === preview || (old.isConfirmed && old.outcome === undefined)) continue;
      this.#kept.delete(old.id);
      this.#chars -= charsOf(old);
    }
    return preview;
  }

  /** Returns a preview only to the person who made it, and only on the page that showed it. */
  find(id: string, { path, person }: Pick<Proposal, "path" | "person">): Preview | undefined {
    const preview = this.#kept.get(id);
    return preview?.proposal.person === person && preview.proposal.path === path ? preview : undefined;
  }
}

function charsOf({ proposal }: Preview): number {
  return [...proposal.form].flat().reduce((sum, text) => sum + text.length, 0);
}
