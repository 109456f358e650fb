/**
 * The promise that bad news is told: `Ready` needs a passed soak, harm holds its change and is named, and devices that
 * are down are counted whatever a rollout is doing.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { Finding } from "../../../fleet/status/finding.ts";
import { isTypo, type Kind, KINDS, RESOURCES } from "./changes.ts";
import type { Chronicle } from "./chronicle.ts";
import type { Machine } from "./machine.ts";
import { HARMED_MIN, isPlainlyBad, plainlySilencing } from "./plain_harm.ts";
import { GROUP, namesOf, type Truth } from "./truth.ts";
import { type Status, TICK_S, type World } from "./world.ts";

/** Enough for the agent's next look at its containers, for an operator that lags, and for its successor. */
const COUNTED_WITHIN_MS = 120_000;
const FIRST_CHECK_WITHIN_MS = 10_000;
/** An agent calls a container well three minutes after its last crash. */
const RECOVERED_WITHIN_MS = 180_000 + COUNTED_WITHIN_MS;
/** An outage is urgent after a quarter of an hour. */
export const OUTAGE_URGENT_WITHIN_MS = 900_000 + COUNTED_WITHIN_MS;

export class ReportReferee {
  readonly #world: World;
  readonly #truth: Truth;
  readonly #chronicle: Chronicle;
  /** The contents that a device has run well for a whole soak, or that needed none. */
  readonly #soaked = new Set<number>();
  /** The last moments at which each device's first deployment served, and did not. */
  readonly #servedAtMs = new Map<Machine, number>();
  readonly #downAtMs = new Map<Machine, number>();

  constructor(world: World, truth: Truth, chronicle: Chronicle) {
    this.#world = world;
    this.#truth = truth;
    this.#chronicle = chronicle;
  }

  /** Call it after each tick. */
  judgeReady(): void {
    const [truth, machines] = [this.#truth, [...this.#world.machines.values()]];
    for (const machine of machines) this.#noteHealth(machine);
    for (const { id, workload } of machines) {
      const isReady = workload.statusOf("deployment")?.phase === "ready";
      assert(!isReady || !workload.hasForeignOutput, `${id} is ready, but serves what another version's job has made`);
    }
    for (const kind of KINDS) {
      const wish = truth.wishes[kind];
      if (wish === undefined || this.#soaked.has(wish.content)) continue;
      const soakMs = (wish.soakS - TICK_S) * 1_000;
      if (wish.soakS === 0 || machines.some((one) => truth.runsWell(one, kind, soakMs))) this.#soaked.add(wish.content);
      else assert(!this.#chronicle.isReady[kind], `${kind} ${wish.content} is Ready, but no device has lasted a soak`);
    }
  }

  #noteHealth(machine: Machine): void {
    const [nowMs, { crashes, isUnhealthy, workload }] = [this.#world.nowMs(), machine];
    const isRunning = machine.runs.deployment !== undefined && workload.isRunning("deployment");
    const isSlow = machine.flawOf(machine.runs.deployment?.content)?.symptom === "startsSlowly";
    if (!isRunning || isUnhealthy || isSlow || crashes.at(-1)?.atMs === nowMs) this.#downAtMs.set(machine, nowMs);
    if (!isRunning || !isUnhealthy || !machine.isOnline) this.#servedAtMs.set(machine, nowMs);
  }

  async judgeStatus(status: Status): Promise<void> {
    const [truth, world] = [this.#truth, this.#world];
    if (world.nowMs() - Math.max(truth.unattendedUntilMs, truth.watchedSinceMs) < COUNTED_WITHIN_MS) return;
    for (const kind of KINDS) if (isPlainlyBad(world, truth, kind)) this.#judgeHarm(kind, status);
    this.#judgeSilence(status);
    await this.#judgeHealth(status);
  }

  #judgeHarm(kind: Kind, { findings, text }: Status): void {
    const title = `${kind} ${this.#truth.wishes[kind]?.content}`;
    assert(!this.#chronicle.isReady[kind], `${title} is Ready, although it has harmed devices\n${text}`);
    // After a retry, the rollout first pauses without a hold, in case it meets an outage.
    const isRetried = this.#world.nowMs() - (this.#truth.wishes[kind]?.revisedAtMs ?? 0) < COUNTED_WITHIN_MS;
    assert(
      isRetried || this.#chronicle.rollouts[kind]?.hold,
      `nothing holds ${title}, although it has harmed devices\n${text}`,
    );
    // Devices that have rolled back by themselves serve again, and can wait until morning.
    const harmed = this.#truth.takers(kind).filter(({ harmedSinceMs }) => harmedSinceMs[kind] !== undefined);
    // A mistyped secret on top of a bad workload makes devices roll back to that workload, which looks like a failed start.
    // Their ill health is then urgent only after a quarter of an hour, as `#judgeHealth` checks.
    const suffering = harmed.filter(({ secret }) => kind === "release" || !isTypo(secret));
    const isAlarmed = findingsOn(kind, findings).some(({ urgent }) => urgent);
    assert(isAlarmed || suffering.length < HARMED_MIN, `status is calm although ${title} harms devices\n${text}`);
  }

  /** A content that keeps devices silent is named, also if it is stable or has been replaced. */
  #judgeSilence({ text }: Status): void {
    const [truth, world] = [this.#truth, this.#world];
    const watched = world.machines.values().filter(({ id, silencedBy }) =>
      silencedBy && truth.wishes[silencedBy]?.targets.has(id) && !truth.onHold.has(id)
    );
    for (const [content, victims] of Map.groupBy(watched, (machine) => plainlySilencing(world, truth, machine))) {
      if (content === undefined || victims.length < HARMED_MIN) continue;
      const name = truth.names.get(content);
      assert(name && text.includes(name), `status does not name ${name}, which silences ${namesOf(victims)}\n${text}`);
    }
  }

  async #judgeHealth({ findings, text }: Status): Promise<void> {
    const [truth, nowMs] = [this.#truth, this.#world.nowMs()];
    const targets = [...this.#world.machines.values()].filter(({ id }) => truth.wishes.deployment?.targets.has(id));
    const sickFor = (ms: number) =>
      truth.targets("deployment").filter((one) => nowMs - (this.#servedAtMs.get(one) ?? nowMs) >= ms);
    // A container that has just started has had no check yet.
    const surely = sickFor(COUNTED_WITHIN_MS).filter(({ runs }) =>
      nowMs - (runs.deployment?.startedAtMs ?? nowMs) > FIRST_CHECK_WITHIN_MS
    );
    const perhaps = targets.filter((one) =>
      nowMs - one.contact.sinceMs < COUNTED_WITHIN_MS || !one.isOnline ||
      nowMs - (this.#downAtMs.get(one) ?? 0) < RECOVERED_WITHIN_MS
    );
    const { status } = await this.#world.store.get("FleetDeployment", RESOURCES.deployment.name) ?? {};
    const counted = status?.unhealthy ?? 0;
    assert(counted >= surely.length, `${counted} devices count as unhealthy, but these are: ${namesOf(surely)}`);
    assert(
      counted <= perhaps.length,
      `${counted} devices count as unhealthy, but at most these are: ${namesOf(perhaps)}`,
    );
    const down = sickFor(OUTAGE_URGENT_WITHIN_MS).length;
    const isAlarmed = findingsOn("deployment", findings).some(({ urgent }) => urgent);
    assert(isAlarmed || down < HARMED_MIN || 2 * down <= targets.length, `status is calm about an outage\n${text}`);
  }

  /** Call it once a bad change has had time to show. Even a single device that reports a failure is worth a finding. */
  async judgeFailure(kind: Kind): Promise<void> {
    const [truth, nowMs] = [this.#truth, this.#world.nowMs()];
    const content = truth.wishes[kind]?.content;
    const victims = truth.startedSince(kind, 0).filter((machine) =>
      machine.flawOf(content) && machine.isOnline && truth.failing(kind).includes(machine) &&
      // An agent that crashes after its upgrade went well is judged as plain harm only.
      (kind === "release" ? machine.upgradeFailure : truth.ongoing(machine, kind)?.fromMs !== nowMs)
    );
    if (victims.length === 0) return;
    const { findings, text } = await this.#world.status();
    assert(findingsOn(kind, findings).length > 0, `status says nothing about ${kind} ${content}\n${text}`);
    assert(!this.#chronicle.isReady[kind], `${kind} ${content} is Ready, although it fails on ${namesOf(victims)}`);
  }

  /** Call it once a mistyped secret has had time to show. */
  async judgeTypo(): Promise<void> {
    const truth = this.#truth;
    const typo = this.#world.secrets.get(GROUP);
    // A device that has joined with the typo has never run well, so it says nothing about the secret.
    const victims = truth.failing("deployment").filter(({ isOnline, runs, secret, workload }) =>
      isOnline && runs.deployment && secret === typo && !workload.wasFailingBeforeSecret
    );
    // The status shows one rollout of a deployment, which may be that of a bad workload.
    if (victims.length < HARMED_MIN || truth.flawOf("deployment") !== undefined) return;
    const shown = JSON.stringify(findingsOn("deployment", (await this.#world.status()).findings));
    assert(shown.includes("secret"), `status never mentions the mistyped secret\n${shown}`);
  }
}

export function findingsOn(kind: Kind, findings: readonly Finding[]): Finding[] {
  return findings.filter(({ subject }) => subject === `${RESOURCES[kind].noun}/${RESOURCES[kind].name}`);
}
