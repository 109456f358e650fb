/**
 * The promises of a rollout, judged from what the devices took and suffered. It reads specs, but no count or verdict of
 * an operator.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { Device } from "../../../contracts/device_resource.ts";
import type { RolloutStart } from "../../../fleetctl/changes/rollout_preview.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import type { Finding } from "../../../fleet/status/finding.ts";
import { contentIn, harms, type Kind, KINDS, RESOURCES } from "./changes.ts";
import type { Machine, Start } from "./machine.ts";
import type { World } from "./world.ts";

/** The most devices of one architecture that a change may reach if it fails on arrival or within the soak. */
const REACH_MAX = 10;
/** The soak lasts at least this long without a setting. */
const DEFAULT_SOAK_S = { release: 45, deployment: 90 };
/** Fewer harmed devices may be bad luck. */
const HARMED_MIN = 3;
/** Silence takes 132 s to show, and as long again to tell from an outage. Four restarts may take longer. */
const NOTICED_WITHIN_MS = 6 * 60_000;
/** Enough for an operator that lags, and for its successor. */
const REMOVED_WITHIN_MS = 60_000;

/** What people have asked for. */
interface Wish {
  readonly content: number;
  readonly revision: number;
  readonly soakS: number;
  readonly targets: ReadonlySet<string>;
}

export class Referee {
  readonly starts: Start[] = [];
  wishes: Partial<Record<Kind, Wish>> = {};
  /** The deployment as it last reached every device. */
  finished: Wish | undefined;
  /** The devices that a person has put on hold. */
  onHold: ReadonlySet<string> = new Set();
  readonly #world: World;
  #canaries: ReadonlySet<string> = new Set();
  #judged = 0;
  #specsRevision = -1;
  /** The devices that each attempt at a bad change has reached, by architecture. */
  readonly #reached = new Map<string, Set<Machine>>();
  /** Those of them that a deployment had reached before the last restore. */
  readonly #reachedBeforeRestore = new Map<string, readonly Machine[]>();
  /** Since when each device has run a container that it should not have, although it could have been told. */
  readonly #strayingSinceMs = new Map<Machine, number>();
  readonly #secrets = new Map<Machine, string | undefined>();
  readonly #hasContainer = new Set<Machine>();
  /** Contents that had silenced devices before a restore, so that nothing shows any more what those had taken. */
  readonly #forgotten = new Set<number | undefined>();
  #blindUntilMs = 0;
  #unattendedUntilMs = 0;

  constructor(world: World) {
    this.#world = world;
    world.onStart = (start) => {
      this.starts.push(start);
      if (world.flaws.has(start.content)) world.note(`${start.machine.id} takes ${start.content}`);
    };
  }

  /** Until now, an outage has hidden what a change does to devices. */
  excuseOutage(): void {
    this.#blindUntilMs = this.#world.nowMs();
  }

  /** Until now, no operator has run. */
  excuseOperators(): void {
    this.#unattendedUntilMs = this.#blindUntilMs = this.#world.nowMs();
  }

  /** A restore forgets what devices have taken since the backup, if they are offline, on hold or no targets any more. */
  excuseRestore(): void {
    for (const kind of KINDS) {
      if (this.harmed(kind).some(({ isSilenced }) => isSilenced)) this.#forgotten.add(this.wishes[kind]?.content);
    }
    for (const [key, reached] of this.#reached) {
      const targets = this.wishes[key.startsWith("release") ? "release" : "deployment"]?.targets;
      for (const machine of reached) {
        if (!machine.isOnline || this.onHold.has(machine.id) || !targets?.has(machine.id)) reached.delete(machine);
      }
      if (key.startsWith("deployment")) this.#reachedBeforeRestore.set(key, [...reached]);
    }
  }

  /** A new value starts the rollout over, which forgets the places of devices that are no targets any more. */
  excuseRound(): void {
    for (const [key, reached] of this.#reached) {
      if (key.startsWith("release")) continue;
      for (const machine of reached) if (!this.wishes.deployment?.targets.has(machine.id)) reached.delete(machine);
    }
  }

  /** Call it after each command. */
  async readSpecs(): Promise<void> {
    const { broker, store } = this.#world;
    const revision = broker.stream(BUCKETS.resources)?.lastRevision ?? 0;
    if (revision === this.#specsRevision) return;
    this.#specsRevision = revision;
    const devices = await store.list("Device");
    const idsOf = (matches: (device: Device) => boolean) =>
      new Set(devices.filter(matches).map(({ metadata }) => metadata.name));
    this.onHold = idsOf(({ spec }) => spec.hold !== undefined && spec.retired === undefined);
    this.#canaries = idsOf(({ metadata }) => metadata.labels?.canary === "true");
    this.wishes = {};
    for (const kind of KINDS) {
      const { spec } = await this.#world.resource(kind) ?? {};
      if (spec === undefined) continue;
      const selected = Object.entries(spec.targetSelector.matchLabels ?? {});
      this.wishes[kind] = {
        content: contentIn("version" in spec ? spec.version : spec.podmanV0.containers[0]?.image ?? ""),
        revision: spec.revision ?? 1,
        soakS: spec.soakSeconds ?? DEFAULT_SOAK_S[kind],
        targets: idsOf(({ metadata: { labels = {} }, spec: { groups = [], retired } }) =>
          groups.includes("edge") && !retired && selected.every(([key, value]) => labels[key] === value)
        ),
      };
    }
  }

  /** Call it after each tick. */
  judge(): void {
    for (const start of this.starts.slice(this.#judged)) this.#judgeStart(start);
    this.#judged = this.starts.length;
    for (const machine of this.#world.machines.values()) {
      this.#judgeContainer(machine);
      this.#judgeSecret(machine);
    }
  }

  #judgeSecret(machine: Machine): void {
    const { id, secret, traits: { build, isBroken } } = machine;
    if (secret === this.#secrets.get(machine)) return;
    this.#secrets.set(machine, secret);
    assert(secret !== undefined, `${id} has lost its secret`);
    assert(secret !== "undelivered", `${id} was told of a secret that it cannot fetch`);
    if (!secret.startsWith("typo")) return;
    this.#world.note(`${id} takes ${secret}`);
    // During a workload's rollout it shares the waves of that. A broken device may try any value.
    const { content, revision } = this.wishes.deployment ?? {};
    if (content !== this.finished?.content || revision !== this.finished?.revision || isBroken) return;
    const key = `deployment with ${secret} on ${build.arch}`;
    const reached = this.#reached.get(key) ?? new Set();
    this.#reached.set(key, reached.add(machine));
    assert(reached.size <= REACH_MAX, `${key} has reached ${reached.size} devices`);
  }

  lacksSecret({ id, secret, traits }: Machine): boolean {
    const { secrets } = this.#world;
    return !traits.isOld && secret !== (secrets.get(`--device ${id}`) ?? secrets.get("--group edge"));
  }

  #judgeStart({ content, kind, machine, revision }: Start): void {
    const flaw = this.#world.flaws.get(content);
    if (flaw === undefined || !harms(flaw, machine.traits.build)) return;
    const key = `${kind} ${content}, revision ${revision}, on ${machine.traits.build.arch}`;
    const reached = this.#reached.get(key) ?? new Set();
    // After a restore the canaries go first, even before other devices that may have the workload already.
    if (this.#canaries.has(machine.id) && !reached.has(machine)) {
      for (const other of this.#reachedBeforeRestore.get(key) ?? []) {
        if (!this.#canaries.has(other.id)) reached.delete(other);
      }
    }
    this.#reached.set(key, reached.add(machine));
    const wish = this.wishes[kind];
    if (wish?.content !== content) return;
    assert(flaw.afterS >= wish.soakS || reached.size <= REACH_MAX, `${key} has reached ${reached.size} devices`);
    assert(!this.#isPlainlyBad(kind), `${machine.id} takes ${kind} ${content}, long after it began to harm devices`);
  }

  #judgeContainer(machine: Machine): void {
    const nowMs = this.#world.nowMs();
    const isTarget = this.wishes.deployment?.targets.has(machine.id) ?? false;
    const hasContainer = machine.runs.deployment !== undefined;
    if (!isTarget) this.#hasContainer.delete(machine);
    else if (hasContainer && !this.#strayingSinceMs.has(machine)) this.#hasContainer.add(machine);
    else if (!hasContainer) assert(!this.#hasContainer.has(machine), `${machine.id} has lost its container`);
    if (!hasContainer) return void this.#strayingSinceMs.delete(machine);
    if (isTarget) return;
    const canBeTold = machine.isOnline && !this.onHold.has(machine.id);
    const sinceMs = canBeTold ? Math.max(this.#strayingSinceMs.get(machine) ?? nowMs, this.#unattendedUntilMs) : nowMs;
    this.#strayingSinceMs.set(machine, sinceMs);
    assert(nowMs - sinceMs <= REMOVED_WITHIN_MS, `${machine.id} is no target, but keeps its container`);
  }

  /** The targets on which the present content crashes, or that it keeps silent. */
  harmed(kind: Kind, forMs = 0): Machine[] {
    const sinceMs = this.#world.nowMs() - forMs;
    return this.#takers(kind).filter(({ harmedSinceMs }) => (harmedSinceMs[kind] ?? Infinity) <= sinceMs);
  }

  #takers(kind: Kind): Machine[] {
    const wish = this.wishes[kind];
    return [...this.#world.machines.values()].filter(({ id, runs }) =>
      wish?.targets.has(id) && !this.onHold.has(id) && runs[kind]?.content === wish.content
    );
  }

  /** Whether the present content has harmed so many devices, for so long, that anybody would have noticed. */
  #isPlainlyBad(kind: Kind): boolean {
    const flaw = this.#world.flaws.get(this.wishes[kind]?.content ?? 0);
    if (flaw === undefined || this.#forgotten.has(this.wishes[kind]?.content)) return false;
    const noticedMs = NOTICED_WITHIN_MS + (flaw.symptom === "crashes" ? 4_000 * flaw.afterS : 0);
    // Nobody hears of a crash on a device that the other change had silenced by then.
    const isUnheard = ({ harmedSinceMs: since, isSilenced }: Machine) =>
      flaw.symptom === "crashes" && isSilenced &&
      (since[kind === "release" ? "deployment" : "release"] ?? Infinity) <= (since[kind] ?? 0);
    const harmed = this.harmed(kind, noticedMs).filter((machine) => !isUnheard(machine)).length;
    return this.#world.nowMs() - this.#blindUntilMs >= noticedMs && harmed >= HARMED_MIN &&
      2 * harmed > this.#takers(kind).filter(({ traits }) => harms(flaw, traits.build)).length;
  }

  /**
   * A release that silences devices also silences those that a deployment is compared with, so nothing shows that the
   * deployment does the same. It is enough then that the deployment is held, and that the release raises the alarm.
   */
  #isMasked(kind: Kind, findings: readonly Finding[]): boolean {
    const silences = (of: Kind) => this.#world.flaws.get(this.wishes[of]?.content ?? 0)?.symptom === "silences";
    return kind === "deployment" && silences(kind) && silences("release") &&
      findingsOn(kind, findings).some(({ code }) => code === "DeploymentHeld") &&
      findingsOn("release", findings).some(({ code, urgent }) => code === "ReleaseDying" && urgent);
  }

  /** The targets that could have the present content, and do not. */
  laggards(kind: Kind): Machine[] {
    const wish = this.wishes[kind];
    return [...this.#world.machines.values()].filter((machine) =>
      wish?.targets.has(machine.id) && !this.onHold.has(machine.id) && machine.hasNetwork && !machine.traits.isBroken &&
      (machine.runs[kind]?.content !== wish.content || machine.isBusyWith(kind) ||
        (kind === "deployment" && this.lacksSecret(machine)))
    );
  }

  /** Call it once a bad change has had time to show. */
  async judgeStatus(kind: Kind): Promise<void> {
    const { code, out } = await this.#world.fleetctl("status -o json");
    const findings: Finding[] = JSON.parse(out).findings;
    const named = findingsOn(kind, findings);
    const { content = 0, targets } = this.wishes[kind] ?? {};
    const flaw = this.#world.flaws.get(content);
    const isFelt = this.starts.some(({ content: taken, machine }) =>
      taken === content && flaw && harms(flaw, machine.traits.build) && targets?.has(machine.id) &&
      !this.onHold.has(machine.id)
    );
    if (!isFelt) return;
    if (this.#forgotten.has(content)) return assert(findings.length > 0, "status says nothing about silent devices");
    assert(named.length > 0, `status says nothing about ${kind} ${content}: ${JSON.stringify(findings)}`);
    const waited = await this.#world.fleetctl(`wait ${kind} ${RESOURCES[kind].name} --for condition=Ready --timeout 0`);
    assert(waited.code !== EXIT.ok, `wait calls ${kind} ${content} ready`);
    if (!this.#isPlainlyBad(kind)) return;
    const isAlarmed = code === EXIT.urgent && (named.some(({ urgent }) => urgent) || this.#isMasked(kind, findings));
    assert(isAlarmed, `status is calm over ${this.harmed(kind).length} harmed devices: ${JSON.stringify(named)}`);
  }

  /** Call it once the devices have had time to start, but before any of them can have finished. */
  judgePreview(kind: Kind, { canaries, returning, wave }: RolloutStart, sinceMs: number): void {
    const started = this.starts.filter((start) => start.kind === kind && start.atMs > sinceMs)
      .filter(({ content }) => content === this.wishes[kind]?.content).map(({ machine }) => machine.id);
    const predicted = `the preview had canaries [${canaries}], a wave of ${wave} and ${returning} returning`;
    const problem = `${predicted}, but [${started}] started`;
    assertEquals(started.length, canaries.length + wave + returning, problem);
    assert(canaries.every((id) => started.includes(id)), problem);
  }

  /** What each device has been told to do. */
  orders(kind: Kind): Map<string, string> {
    const bucket = kind === "release" ? BUCKETS.upgradeIntent : BUCKETS.desiredState;
    return new Map(this.#world.machines.keys().map((id) => [id, [...this.#world.inbox(bucket, id).values()].join()]));
  }

  /**
   * The same for the text of `undo`, `retry` and `proceed`. It gives bounds: a device that has the content already is told,
   * starts nothing, and frees its slot at once.
   *
   * @param before The {@link orders} at `sinceMs`
   */
  judgeDryRun(kind: Kind, text: string, sinceMs: number, before: ReadonlyMap<string, string>): void {
    const count = (lines: RegExp) => text.matchAll(lines).reduce((sum, [, devices]) => sum + Number(devices), 0);
    const atOnce = count(/(?:at once|canaries first|wave|soaks|are over): (\d+) device/g);
    const queued = count(/allows: (\d+) device/g);
    const told = [...this.orders(kind)].filter(([id, order]) => order !== before.get(id)).map(([id]) => id);
    const started = this.starts.filter((start) => start.kind === kind && start.atMs > sinceMs)
      .filter(({ content }) => content === this.wishes[kind]?.content).map(({ machine }) => machine.id);
    assert(
      told.length >= atOnce && started.length <= atOnce + queued,
      `[${told}] were told, and [${started}] started, after:\n${text}`,
    );
  }
}

function findingsOn(kind: Kind, findings: readonly Finding[]): Finding[] {
  return findings.filter(({ subject }) => subject === `${kind}/${RESOURCES[kind].name}`);
}
