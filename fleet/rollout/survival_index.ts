/**
 * How the targets of each rollout fare on what they run, counted as they change so that no step scans the fleet.
 *
 * @module
 */
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { extraSilenceMs } from "../liveness.ts";
import { Timeline } from "./timeline.ts";

/** How long after a change trouble is blamed on it, in ms: longer than any start, and shorter than a working day. */
export const SOON_AFTER_MS = 3_600_000;

export interface Silence {
  readonly silentSinceMs: number | undefined;
  /** How much later than usual it has shown, because the device was quiet. */
  readonly extraSilenceMs?: number | undefined;
}

/**
 * How a device fares on what it runs. It comes from stored documents alone, so that every operator sees the same. A
 * device that says nothing about any change, because it is on hold or online in the middle of one, has none.
 */
export interface Life extends Silence {
  readonly cohort: string;
  /** What it runs, in the terms of `Change.content`. */
  readonly content: string;
  /** When it took that; 0 if nobody knows. */
  readonly tookAtMs: number;
  /** Set while its agent or its containers keep restarting or have stopped. */
  readonly restartingSinceMs: number | undefined;
}

/**
 * The operator's liveness counts no silence during its own outages, or while NATS restarts. In a preview, a device that
 * no operator has judged yet has no `livenessSince`, and is not silent.
 */
export function silenceOf(status: DeviceStatus | undefined): Silence {
  if (status === undefined || status.liveness === "Online" || status.livenessSince === "") {
    return { silentSinceMs: undefined };
  }
  return { silentSinceMs: Date.parse(status.livenessSince), extraSilenceMs: extraSilenceMs(status) };
}

/** The ways to die, as the reasons of the holds that they cause. */
export const SYMPTOMS = ["DevicesRestarting", "DevicesSilent"] as const;
export type Symptom = (typeof SYMPTOMS)[number];

/** The trouble that began soon after a device took what it runs. */
export function deathOf(life: Life): { readonly symptom: Symptom; readonly atMs: number } | undefined {
  // Restarts first: an agent that restarts may well end up silent.
  const troubles = [["DevicesRestarting", life.restartingSinceMs], ["DevicesSilent", life.silentSinceMs]] as const;
  const withinMs = SOON_AFTER_MS + (life.extraSilenceMs ?? 0);
  for (const [symptom, atMs] of troubles) {
    if (atMs !== undefined && atMs - life.tookAtMs <= withinMs) return { symptom, atMs };
  }
  return undefined;
}

/** The devices of one rollout and cohort that run the same content. */
export class Peers {
  online = 0;
  /** Of those that are online. */
  restarting = 0;
  /** When the others fell silent. */
  readonly silent = new Timeline();
  /** The `extraSilenceMs` of each of those. */
  readonly extraSilences = new Timeline();
  /** See {@link deathOf}. The ids are in the order in which they were counted. */
  readonly dead: Readonly<Record<Symptom, { readonly times: Timeline; readonly ids: Set<string> }>> = {
    DevicesRestarting: { times: new Timeline(), ids: new Set() },
    DevicesSilent: { times: new Timeline(), ids: new Set() },
  };

  readonly cohort: string;
  readonly content: string;

  constructor({ cohort, content }: Life) {
    this.cohort = cohort;
    this.content = content;
  }

  get size(): number {
    return this.online + this.silent.size;
  }

  count(id: string, life: Life, by: 1 | -1): void {
    if (life.silentSinceMs !== undefined) {
      this.silent.add(life.silentSinceMs, by);
      this.extraSilences.add(life.extraSilenceMs ?? 0, by);
    } else {
      this.online += by;
      if (life.restartingSinceMs !== undefined) this.restarting += by;
    }
    const death = deathOf(life);
    if (death === undefined) return;
    this.dead[death.symptom].times.add(death.atMs, by);
    this.dead[death.symptom].ids[by > 0 ? "add" : "delete"](id);
  }
}

export class SurvivalIndex {
  readonly #rollouts = new Map<string, Map<string, Peers>>();

  /** Adds a device, or removes it with the life that added it. */
  set(rollout: string, id: string, life: Life, isPresent: boolean): void {
    const all = this.#rollouts.get(rollout) ?? new Map<string, Peers>();
    const key = `${life.cohort} ${life.content}`;
    const peers = all.get(key) ?? new Peers(life);
    peers.count(id, life, isPresent ? 1 : -1);
    if (peers.size > 0) all.set(key, peers);
    else all.delete(key);
    if (all.size > 0) this.#rollouts.set(rollout, all);
    else this.#rollouts.delete(rollout);
  }

  peers(rollout: string): Peers[] {
    return [...this.#rollouts.get(rollout)?.values() ?? []];
  }
}
