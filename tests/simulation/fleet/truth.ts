/**
 * What people have asked for, and what the devices have taken and suffered. The referees judge by this, and never by a
 * count or verdict of an operator.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { deploymentChange } from "../../../fleet/deployments/staged_deployment.ts";
import { contentIn, contentOf, isTypo, type Kind, KINDS, RESOURCES, type Subject, versionOf } from "./changes.ts";
import type { Machine, Start } from "./machine.ts";
import type { World } from "./world.ts";

/** The scope of the secret that every device uses, unless it has its own. */
export const GROUP = "--group edge";
/** A restless device is away for half of this time. */
export const RESTLESS_PERIOD_S = 400;
/** The soak lasts at least this long without a setting. */
const DEFAULT_SOAK_S = { release: 600, deployment: 90 };

export interface Wish {
  readonly content: number;
  /** When somebody last asked for this content in place of another. */
  readonly sinceMs: number;
  readonly revision: number;
  readonly revisedAtMs: number;
  readonly soakS: number;
  readonly targets: ReadonlySet<string>;
}

/**
 * Why devices are off the network: a whole site is dark, shops are closed at the same hours as the day before, the whole
 * fleet has lost NATS, or anything else.
 */
export type Outage = "darkSite" | "usualHours" | "blackout" | "mishap";

/** A time in which a device was silent, or its agent or container failed. */
export interface Trouble {
  readonly machine: Machine;
  readonly symptom: Kind | "silence";
  /** What really caused it. A failure that no change has caused is a mishap. */
  cause: Subject | Outage;
  readonly fromMs: number;
  untilMs?: number;
}

export class Truth {
  readonly starts: Start[] = [];
  readonly troubles: Trouble[] = [];
  wishes: Partial<Record<Kind, Wish>> = {};
  /** What findings call each content so far: its version, or the digest of its workload. */
  readonly names = new Map<number, string>();
  /** The devices that a person has put on hold. */
  onHold: ReadonlySet<string> = new Set();
  canaries: ReadonlySet<string> = new Set();
  /** When each device's last retirement was undone. */
  readonly reinstatedAtMs = new Map<string, number>();
  /** The devices that came and went regularly before any change. */
  readonly restless = new Set<Machine>();
  /** The last moment at which no operator ran. */
  unattendedUntilMs = 0;
  /** Why each device last went off the network. */
  readonly outages = new Map<Machine, Outage>();
  restoredAtMs = 0;
  /** Since when one operator has run, and NATS has kept the heartbeats. */
  watchedSinceMs = 0;
  releaseRetriedAtMs = 0;
  #retired: ReadonlySet<string> = new Set();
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
    const retired = idsOf(({ spec }) => spec.retired !== undefined);
    for (const id of this.#retired.difference(retired)) this.reinstatedAtMs.set(id, this.#world.nowMs());
    this.#retired = retired;
    const before = this.wishes;
    this.wishes = {};
    for (const kind of KINDS) {
      const resource = await this.#world.resource(kind);
      if (resource === null) continue;
      const { spec } = resource;
      const selected = Object.entries(spec.targetSelector.matchLabels ?? {});
      const content = "version" in spec ? contentIn(spec.version) : contentOf(spec.podmanV0);
      const { revision = 1 } = spec;
      this.wishes[kind] = {
        content,
        sinceMs: before[kind]?.content === content ? before[kind].sinceMs : this.#world.nowMs(),
        revision,
        revisedAtMs: before[kind]?.revision === revision ? before[kind].revisedAtMs : this.#world.nowMs(),
        soakS: spec.soakSeconds ?? DEFAULT_SOAK_S[RESOURCES[kind].noun],
        targets: idsOf(({ metadata: { labels = {} }, spec: { groups = [], retired } }) =>
          groups.includes("edge") && !retired && selected.every(([key, value]) => labels[key] === value)
        ),
      };
      this.names.set(
        content,
        resource.kind === "AgentRelease" ? versionOf(content) : deploymentChange(resource).content,
      );
    }
  }

  /** Call it after each tick. */
  observe(): void {
    for (const machine of this.#world.machines.values()) {
      const outage = machine.hasNetwork ? undefined : this.outages.get(machine) ?? "mishap";
      this.#follow(machine, "silence", machine.silencedBy ?? outage);
      for (const kind of KINDS) this.#follow(machine, kind, this.#causeOfFailure(machine, kind));
    }
  }

  #causeOfFailure(machine: Machine, kind: Kind): Trouble["cause"] | undefined {
    if (!machine.isFailing(kind)) return undefined;
    const tried = this.starts.findLast((one) => one.machine === machine && one.kind === kind);
    if (machine.flawOf(tried?.content) ?? machine.flawOf(machine.runs[kind]?.content)) return kind;
    return kind === "deployment" && isTypo(machine.secret) ? "secret" : "mishap";
  }

  /** @param cause Undefined while all is well */
  #follow(machine: Machine, symptom: Trouble["symptom"], cause: Trouble["cause"] | undefined): void {
    const trouble = this.#ongoing.get(machine)?.[symptom];
    if ((cause === undefined) === (trouble === undefined)) return;
    const nowMs = this.#world.nowMs();
    if (trouble !== undefined) trouble.untilMs = nowMs;
    const next = cause && { machine, symptom, cause, fromMs: nowMs };
    if (next !== undefined) this.troubles.push(next);
    this.#ongoing.set(machine, { ...this.#ongoing.get(machine), [symptom]: next });
  }

  ongoing(machine: Machine, symptom: Trouble["symptom"]): Trouble | undefined {
    return this.#ongoing.get(machine)?.[symptom];
  }

  /** Whether a device has run the present content for so long, and is online and well. */
  runsWell(machine: Machine, kind: Kind, forMs: number): boolean {
    const program = machine.runs[kind];
    if (program === undefined || program.content !== this.wishes[kind]?.content) return false;
    const isWell = machine.isOnline && !machine.isFailing(kind) && program.restarts === 0;
    return isWell && this.#world.nowMs() - program.installedAtMs >= forMs;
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
    return this.targets(kind).filter((machine) => machine.isFailing(kind));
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

  /**
   * Whether it began to fail within an hour of a workload that it took while it was well. If it stays ill on the next
   * workload, that looks like a fault that was not fixed.
   */
  fellIllAfterChange(one: Machine): boolean {
    return this.troubles.some(({ fromMs, machine, symptom }) =>
      machine === one && symptom === "deployment" &&
      this.starts.some((start) =>
        start.machine === one && start.kind === "deployment" && !start.wasFailing &&
        start.atMs <= fromMs && fromMs - start.atMs <= 3_600_000
      )
    );
  }

  lacksSecret({ id, secret }: Machine): boolean {
    const { secrets } = this.#world;
    return secret !== (secrets.get(`--device ${id}`) ?? secrets.get(GROUP));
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
      if (kind === "neighbour") return isBehind || machine.isFailing(kind);
      const failure = machine.upgradeFailure;
      const isRetried = this.releaseRetriedAtMs > (machine.failedAtMs.release ?? 0);
      return isBehind && (isRetried || failure?.reason !== "Interrupted" || failure.content !== content);
    });
  }
}

export function namesOf(machines: Iterable<Machine>): string {
  return [...machines].map(({ id }) => id).join(" ");
}
