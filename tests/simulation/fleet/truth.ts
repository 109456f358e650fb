/**
 * What people have asked for, and what the devices have taken and suffered. The referees judge by this, and never by a
 * count or verdict of an operator.
 *
 * @module
 */
import type { Device } from "../../../contracts/device_resource.ts";
import { deploymentChange } from "../../../fleet/deployments/rollout.ts";
import { contentIn, type Kind, KINDS, type Subject, SUBJECTS } from "./changes.ts";
import type { Machine, Start } from "./machine.ts";
import { TICK_S, type World } from "./world.ts";

/** The scope of the secret that every device uses, unless it has its own. */
export const GROUP = "--group edge";
/** A restless device is away for half of this time. */
export const RESTLESS_PERIOD_S = 400;
/** The soak lasts at least this long without a setting. */
const DEFAULT_SOAK_S = { release: 45, deployment: 90 };
const HOUR_MS = 3_600_000;

export interface Wish {
  readonly content: number;
  readonly revision: number;
  readonly soakS: number;
  /** The labels that it selects, as text. */
  readonly selector: string;
  readonly targets: ReadonlySet<string>;
}

/** A time in which a device was silent, or its agent or container failed. */
export interface Trouble {
  readonly machine: Machine;
  readonly symptom: Kind | "silence";
  /** The latest change on the device when it began, within an hour. Several, if they were under way together. */
  readonly suspects: readonly Subject[];
  readonly fromMs: number;
  untilMs?: number;
}

export class Truth {
  readonly starts: Start[] = [];
  readonly troubles: Trouble[] = [];
  wishes: Partial<Record<Kind, Wish>> = {};
  /** The content of every workload so far, by the digest that findings name it with. */
  readonly workloads = new Map<string, number>();
  /** The devices that a person has put on hold. */
  onHold: ReadonlySet<string> = new Set();
  canaries: ReadonlySet<string> = new Set();
  /** The devices that came and went regularly before any change. */
  readonly restless = new Set<Machine>();
  /** The last moment at which no operator ran. */
  unattendedUntilMs = 0;
  /** The last moment of an outage, which hides what a change does to devices. */
  outageUntilMs = 0;
  /** Since when one operator has run, and NATS has kept the heartbeats. */
  watchedSinceMs = 0;
  releaseRetriedAtMs = 0;
  readonly #world: World;
  readonly #ongoing = new Map<Machine, Partial<Record<Trouble["symptom"], Trouble | undefined>>>();

  constructor(world: World) {
    this.#world = world;
    world.onStart = (start) => this.starts.push(start);
  }

  /** Call it after each command that changes a spec. */
  async readSpecs(): Promise<void> {
    const devices = await this.#world.store.list("Device");
    const idsOf = (matches: (device: Device) => boolean) =>
      new Set(devices.filter(matches).map(({ metadata }) => metadata.name));
    this.onHold = idsOf(({ spec }) => spec.hold !== undefined && spec.retired === undefined);
    this.canaries = idsOf(({ metadata }) => metadata.labels?.canary === "true");
    this.wishes = {};
    for (const kind of KINDS) {
      const resource = await this.#world.resource(kind);
      if (resource === null) continue;
      const { spec } = resource;
      const selected = Object.entries(spec.targetSelector.matchLabels ?? {});
      this.wishes[kind] = {
        content: contentIn("version" in spec ? spec.version : spec.podmanV0.containers[0]?.image ?? ""),
        revision: spec.revision ?? 1,
        soakS: spec.soakSeconds ?? DEFAULT_SOAK_S[kind],
        selector: selected.join(" "),
        targets: idsOf(({ metadata: { labels = {} }, spec: { groups = [], retired } }) =>
          groups.includes("edge") && !retired && selected.every(([key, value]) => labels[key] === value)
        ),
      };
      if (resource.kind === "FleetDeployment") {
        this.workloads.set(deploymentChange(resource).content, this.wishes[kind].content);
      }
    }
  }

  /** Call it after each tick. */
  observe(): void {
    for (const machine of this.#world.machines.values()) {
      this.#follow(machine, "silence", !machine.hasNetwork || machine.isSilenced);
      this.#follow(machine, "release", machine.runs.release.restarts > 0);
      this.#follow(machine, "deployment", machine.workload.isFailing);
    }
  }

  #follow(machine: Machine, symptom: Trouble["symptom"], isTroubled: boolean): void {
    const ongoing = this.#ongoing.get(machine) ?? {};
    const trouble = ongoing[symptom];
    if (isTroubled === (trouble !== undefined)) return;
    const nowMs = this.#world.nowMs();
    if (trouble !== undefined) trouble.untilMs = nowMs;
    const suspects = symptom === "silence" ? silenceSuspects(machine, nowMs) : latestChanges(machine, nowMs);
    const next = isTroubled ? { machine, symptom, suspects, fromMs: nowMs } : undefined;
    if (next !== undefined) this.troubles.push(next);
    this.#ongoing.set(machine, { ...ongoing, [symptom]: next });
  }

  /** The targets that are not on hold. */
  targets(kind: Kind): Machine[] {
    const targets = this.wishes[kind]?.targets;
    return [...this.#world.machines.values()].filter(({ id }) => targets?.has(id) && !this.onHold.has(id));
  }

  /** Those of them that run the present content. */
  takers(kind: Kind): Machine[] {
    return this.targets(kind).filter(({ runs }) => runs[kind]?.content === this.wishes[kind]?.content);
  }

  /** Those of them on which a change has gone wrong, and still is. */
  failing(kind: Kind): Machine[] {
    return this.targets(kind).filter((machine) =>
      kind === "deployment"
        ? machine.workload.isFailing
        : machine.upgradeFailure !== undefined || machine.runs.release.restarts > 0
    );
  }

  flawOf(kind: Kind) {
    return this.#world.flaws.get(this.wishes[kind]?.content ?? 0);
  }

  /** The devices that have begun to take the present content since then. */
  startedSince(kind: Kind, sinceMs: number): Machine[] {
    const content = this.wishes[kind]?.content;
    const starts = this.starts.filter((one) => one.kind === kind && one.content === content && one.atMs > sinceMs);
    return [...new Set(starts.map(({ machine }) => machine))];
  }

  /** Whether it fails its health check, but had a healthy container or none when its last workload came. */
  isNewlyUnhealthy(machine: Machine): boolean {
    const start = this.starts.findLast((one) => one.machine === machine && one.kind === "deployment");
    return machine.isUnhealthy && start?.wasFailing === false;
  }

  lacksSecret({ id, secret, traits }: Machine): boolean {
    const { secrets } = this.#world;
    return !traits.isOld && secret !== (secrets.get(`--device ${id}`) ?? secrets.get(GROUP));
  }

  /** The targets that could have the present content, and do not. An upgrade that lost power waits for a retry. */
  laggards(kind: Kind): Machine[] {
    const content = this.wishes[kind]?.content;
    return this.targets(kind).filter((machine) => {
      if (!machine.hasNetwork || !machine.canDownload) return false;
      const isBehind = machine.runs[kind]?.content !== content || machine.isBusyWith(kind);
      if (kind === "deployment") {
        return !machine.isUnhealthy && (isBehind || machine.workload.isFailing || this.lacksSecret(machine));
      }
      const failure = machine.upgradeFailure;
      const isRetried = this.releaseRetriedAtMs > (machine.failedAtMs.release ?? 0);
      return isBehind && (isRetried || failure?.reason !== "Interrupted" || failure.content !== content);
    });
  }
}

function latestChanges({ changed, upgradeFailure }: Machine, nowMs: number): Subject[] {
  // A release that is still being downloaded, or has been rolled back, has overtaken no other change.
  const isInstalled = upgradeFailure === undefined && (changed.release?.untilMs ?? 0) < nowMs;
  const overtaking = Object.values(changed).filter((one) => one !== changed.release || isInstalled);
  // A change is sent a tick before the device reads it.
  const sentAtMs = overtaking.map(({ fromMs }) => fromMs - TICK_S * 1_000);
  const lastBeganMs = Math.max(nowMs - HOUR_MS, ...sentAtMs);
  return SUBJECTS.filter((subject) => (changed[subject]?.untilMs ?? 0) >= lastBeganMs);
}

/** A device that cannot download its workload reports no change of its containers, so none has overtaken its release. */
function silenceSuspects(machine: Machine, nowMs: number): Subject[] {
  const latest = latestChanges(machine, nowMs);
  const isReleaseSuspect = machine.workload.lacksImage && (machine.changed.release?.untilMs ?? 0) >= nowMs - HOUR_MS;
  return SUBJECTS.filter((subject) => latest.includes(subject) || (subject === "release" && isReleaseSuspect));
}

export function namesOf(machines: Iterable<Machine>): string {
  return [...machines].map(({ id }) => id).join(" ");
}
