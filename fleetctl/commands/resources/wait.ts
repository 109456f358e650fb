/**
 * `fleetctl wait`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { isTerminalRun } from "../../../contracts/tasks/task_run.ts";
import { CONDITION_REASONS, conditionOf, CONDITIONS_OF_KIND } from "../../../fleet/resources/conditions.ts";
import { targetsOfDeployment } from "../../../fleet/deployments/device_list.ts";
import { applicationField, deploymentProgress, deploymentState } from "../../../fleet/deployments/kind.ts";
import { withDetail } from "../../../fleet/display/format.ts";
import { awaitedBy, waitingText } from "../../../fleet/display/waiting_text.ts";
import { type FleetAccess, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import { isStaged, offlineTargetsText } from "../../../fleet/kinds/staged.ts";
import { releaseProgress } from "../../../fleet/releases/kind.ts";
import type { ResourceOf } from "../../../fleet/ports/resource_store.ts";
import { isRolledBack } from "../../../fleet/deployments/rolled_back.ts";
import { type ResourceEvent, watchResources } from "../../../fleet/stores/store_source.ts";
import { onAbort, soonest } from "../../../lib/async.ts";
import { doubledMs } from "../../../lib/deadline.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import {
  kindArgument,
  type NamedResources,
  selectedTargetOf,
  type SelectionOptions,
  selectorOption,
  suggestion,
} from "../../arguments.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../../manifest/read_manifest.ts";
import { renderDescription } from "../../render/description.ts";
import { parsePath, type Path, valueText } from "../../render/jsonpath.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { type AwaitedChange, presentChange } from "../../waiting/awaited_change.ts";
import {
  type Look,
  whyBlockIsStale,
  whyReadyIsStale,
  whyRestoreHolds,
  whyTargetsRefuse,
} from "../../waiting/stale_status.ts";
import { findResources, isSelected, reportNotFound } from "../listing.ts";

/** Largest `--timeout` of `fleetctl wait`, in s: two weeks, well within what a timer supports. */
const WAIT_TIMEOUT_MAX_S = 1_209_600;
/** The pauses after which a stale status is checked again. A check may read all devices, so the pauses grow. */
const RECHECK = { minMs: 250, maxMs: 30_000 };
/** How often a wait for an unready rollout reads all devices, to learn whether the server has gone back, in ms. */
const REFUSALS_CHECK_MS = 60_000;

const HELP = `
For this command, --timeout limits the whole wait: 90s, 10m, 1h30m or 2d, or 0 to check once.
By default there is no limit.

Exits with ${EXIT.blocked} as soon as a release or deployment is held or paused, all of its remaining devices
have rolled back, or a task has failed. Exits with ${EXIT.conflict} if the awaited change is undone or replaced,
and with ${EXIT.unfinished} on a timeout.

Examples:
  fleetctl wait release/agent --for condition=Ready --timeout 2h
  fleetctl wait task/upgrade-lab --for condition=Complete
  fleetctl wait devices -l site=lab --for 'jsonpath={.status.agentVersion}=1.5.0'
  fleetctl wait device/device-7 --for create`;

interface WaitFlags extends SelectionOptions {
  readonly for: readonly Goal[];
}

export interface WaitOptions extends NamedResources, WaitFlags {
  readonly timeoutS: number | undefined;
  /** Returns the change that a resource is awaited for. By default, that is the one which it has at the start. */
  readonly changeOf?: (resource: Resource) => AwaitedChange;
  /**
   * Says why the status does not reflect the awaited change yet, or returns undefined once it does. Needed for changes
   * that leave `metadata.generation` as it is, such as a secret's new value.
   */
  readonly whyOutdated?: (resource: Resource) => string | undefined;
  /** Prints why a resource is blocked, in place of the usual advice. Also called for a resource that has timed out. */
  readonly explain?: (resource: Resource) => Promise<void>;
}

export function addWait(root: Command, runner: CommandRunner): void {
  root.command("wait").description("wait until resources meet a condition")
    .addArgument(kindArgument()).argument("[names...]", "resource names")
    .requiredOption(
      "--for <goal>",
      "condition=TYPE[=STATUS], jsonpath={PATH}[=VALUE], create or delete; required, repeatable",
      (text, earlier: Goal[] = []) => [...earlier, parseGoal(text)],
    )
    .addOption(selectorOption()).option("--all", "wait for all resources of the kind")
    .addHelpText("after", HELP)
    .action((kind: string, names: string[], flags: WaitFlags) => {
      const target = selectedTargetOf(root, kind, names, flags);
      if (flags.for.length > 1 && wants(flags, "delete")) {
        root.error("--for delete cannot be combined with another --for");
      }
      return runner.runConnected(waitCommand, { ...flags, ...target, timeoutS: takeTimeout(root) });
    });
}

/**
 * Parses the root command's `--timeout` as the limit of the whole wait, in s, as kubectl does. Clears the option, so
 * that the connection uses its default timeout.
 */
export function takeTimeout(root: Command): number | undefined {
  const text: string | undefined = root.getOptionValue("timeout");
  if (text === undefined) return undefined;
  root.setOptionValue("timeout", undefined);
  // kubectl scripts give a negative timeout to wait as long as possible.
  if (text.startsWith("-") && parseSpanSeconds(text.slice(1))) return undefined;
  const seconds = parseSpanSeconds(text);
  if (seconds !== null && seconds <= WAIT_TIMEOUT_MAX_S) return seconds;
  root.error(
    `--timeout: ${JSON.stringify(text)} must be like 90s, 10m or 6h, and at most ${WAIT_TIMEOUT_MAX_S / 86_400}d`,
  );
}

function wants(flags: WaitFlags, kind: Goal["kind"]): boolean {
  return flags.for.some((goal) => goal.kind === kind);
}

export async function waitCommand(
  options: WaitOptions,
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const { kind, timeoutS } = options;
  const known: readonly string[] = CONDITIONS_OF_KIND[kind];
  for (const goal of options.for) {
    if (goal.kind !== "condition" || known.includes(goal.type)) continue;
    await note(context.terminal, `${KINDS[kind].plural} have no condition ${goal.type}, only ${known.join(", ")}`);
    return EXIT.usage;
  }
  const ending = new AbortController();
  using _ = onAbort(signal, () => ending.abort());
  const timer = timeoutS ? setTimeout(() => ending.abort(), timeoutS * 1_000) : undefined;
  const waiter = new Waiter(options, context);
  const events = watchResources(context.fleet.store, kind, ending.signal)[Symbol.asyncIterator]();
  let next: ReturnType<typeof events.next> | undefined;
  try {
    await waiter.readNamed();
    while (!ending.signal.aborted) {
      const result = await within(waiter.recheckMs, next ??= events.next());
      if (result?.done) break;
      if (result !== undefined) next = undefined;
      const exitCode = await waiter.handleEvent(result?.value ?? { kind: "current" });
      if (exitCode !== undefined) return exitCode;
      if (timeoutS === 0 && result?.value.kind === "current") break;
    }
  } finally {
    clearTimeout(timer);
    ending.abort();
    await Promise.allSettled([next, events.return?.()]);
  }
  signal.throwIfAborted();
  return await waiter.reportTimeout();
}

/** Resolves as `work` does, or with undefined after `limitMs` if that is given. */
async function within<T>(limitMs: number | undefined, work: Promise<T>): Promise<T | undefined> {
  if (limitMs === undefined) return await work;
  const { promise, resolve } = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => resolve(undefined), limitMs);
  return await Promise.race([work, promise]).finally(() => clearTimeout(timer));
}

/**
 * Runs several waits at the same time, because each wait watches only one kind. The first wait that is blocked or fails
 * ends the others, and decides the exit code. A timeout ends no other wait, so that each reports what it has left.
 */
export async function waitForAll(
  waits: readonly WaitOptions[],
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const ending = new AbortController();
  using _ = onAbort(signal, () => ending.abort(signal.reason));
  const running = waits.map((wait) => waitCommand(wait, context, ending.signal));
  const decisive = Promise.withResolvers<ExitCode>();
  for (const wait of running) {
    wait.then((exitCode) => {
      if (exitCode !== EXIT.ok && exitCode !== EXIT.unfinished) decisive.resolve(exitCode);
    }, decisive.reject);
  }
  const overall = Promise.all(running).then((codes) => codes.find((code) => code !== EXIT.ok) ?? EXIT.ok);
  try {
    return await Promise.race([decisive.promise, overall]);
  } finally {
    ending.abort();
    await Promise.allSettled(running);
  }
}

type Resource = ResourceOf[ResourceKind];

/**
 * Tracks resources until they meet the goals. As in kubectl, a selector picks its resources once, and a resource is
 * done when it first meets the goals.
 */
class Waiter {
  readonly #options: WaitOptions;
  readonly #context: CommandContext;
  readonly #names: ReadonlySet<string>;
  /**
   * The resources that have not met the goals yet, by name. `text` says why. `resource` is absent if the resource has
   * not been found.
   */
  readonly #open: Map<string, { readonly resource?: Resource | undefined; text?: string }>;
  /** The named resources as they were stored before the watch began. */
  readonly #stored = new Map<string, Resource>();
  readonly #changes = new Map<string, AwaitedChange>();
  /** The resources whose status is stale: how many checks in a row have found that, and when the next one is due. */
  readonly #stale = new Map<string, { readonly checks: number; readonly dueMs: number }>();
  /** When each resource was last found to have no target that refuses the server. */
  readonly #unrefusedAtMs = new Map<string, number>();
  #hasListed = false;
  #hasPicked = false;

  constructor(options: WaitOptions, context: CommandContext) {
    this.#options = options;
    this.#context = context;
    this.#names = new Set(options.names);
    this.#open = new Map(options.names.map((name) => [name, {}]));
  }

  /**
   * Reads the named resources whose status is awaited. In a NATS cluster, the watch may begin on a replica that lags,
   * and so lack a resource or show its previous spec. These copies count until the watch has caught up.
   */
  async readNamed(): Promise<void> {
    if (this.#names.size === 0 || !this.#options.for.some(isStatusGoal)) return;
    const { found } = await findResources(this.#options, this.#context, () => {});
    for (const resource of found) {
      this.#open.set(resource.metadata.name, { resource });
      this.#stored.set(resource.metadata.name, resource);
    }
  }

  /** How soon to judge again without an event, in ms. A stale status can become true again without being rewritten. */
  get recheckMs(): number | undefined {
    const dueMs = soonest(...this.#stale.values().map(({ dueMs }) => dueMs));
    return dueMs === null ? undefined : Math.max(0, dueMs - performance.now());
  }

  /**
   * Handles one event of the watch.
   *
   * @returns the exit code once the wait is over
   */
  async handleEvent(event: ResourceEvent<ResourceKind>): Promise<ExitCode | undefined> {
    const { kind, selector } = this.#options;
    if (event.kind === "current") {
      this.#hasListed = true;
      return await this.#judge([...this.#open.keys()].sort());
    }
    const resource = event.kind === "put" ? event.resource : undefined;
    const name = event.kind === "put" ? event.resource.metadata.name : event.name;
    if (this.#names.size === 0 && !this.#hasPicked) {
      if (event.kind !== "delete" && isSelected(resource, selector)) this.#open.set(name, {});
      else this.#open.delete(name);
    }
    if (!this.#open.has(name)) return undefined;
    if (event.kind === "malformed") {
      throw new FleetError(`Cannot wait for ${qualifiedName(kind, name)}: ${event.problem}`, {
        code: "E_STORE_MALFORMED",
      });
    }
    if (resource !== undefined && this.#predatesStored(resource)) return undefined;
    this.#open.set(name, { ...this.#open.get(name), resource });
    return this.#hasListed ? await this.#judge([name]) : undefined;
  }

  #predatesStored({ metadata: { generation, name, uid } }: Resource): boolean {
    const stored = this.#stored.get(name)?.metadata;
    return stored?.uid === uid && generation < stored.generation;
  }

  /**
   * Returns the change whose status is awaited. A wait that also has goals for the spec, such as a version, is bound to
   * the change that first meets those goals.
   */
  async #changeOf(resource: Resource, look: Look): Promise<AwaitedChange | undefined> {
    const { changeOf = (first) => presentChange(first, look), for: goals } = this.#options;
    const { name } = resource.metadata;
    const hasSpec = goals.every((goal) => isStatusGoal(goal) || judgeGoal(goal, resource).state === "met");
    if (!this.#changes.has(name) && hasSpec && goals.some(isStatusGoal)) {
      // The first listing may already have a later spec than the one that was stored at the start.
      const first = goals.every(isStatusGoal) ? this.#stored.get(name) : undefined;
      this.#changes.set(name, await changeOf(first ?? resource));
    }
    return this.#changes.get(name);
  }

  /** Judges a resource's goals. Returns the verdict that most needs telling, or undefined if they are all met. */
  async #unmetGoal(resource: Resource | undefined, look: Look): Promise<Verdict | undefined> {
    const { for: goals, whyOutdated } = this.#options;
    const change = resource && await this.#changeOf(resource, look);
    const replaced = resource && change?.whyReplaced(resource);
    if (replaced !== undefined) return { state: "replaced", text: replaced };
    const verdicts = goals.map((goal) => judgeGoal(goal, resource));
    const unmet = verdicts.find(({ state }) => state === "blocked") ?? verdicts.find(({ state }) => state !== "met");
    const resume = resource && await this.#whyResumeIsNeeded(resource, unmet, look);
    if (resume !== undefined) return { state: "stale", text: resume };
    const outdated = resource && whyOutdated?.(resource);
    if (outdated !== undefined) return { state: "outdated", text: outdated };
    if (resource === undefined || !isStaged(resource) || !goals.some(isReadyGoal)) return unmet;
    if (unmet !== undefined) {
      const isBlocked = unmet.state === "blocked" || await hasRolledBack(resource, look.fleet);
      if (!isBlocked) return unmet;
      // A wait with `whyOutdated` knows already that the status covers its secret.
      const stale = resource.kind === "FleetDeployment" && !whyOutdated && await whyBlockIsStale(resource, look);
      if (stale) return { state: "stale", text: stale };
      const failures = unmet.state === "blocked" ? [] : [failuresOf(resource), awaitedText(resource)];
      return { state: "blocked", text: [unmet.text, ...failures].filter(Boolean).join("; ") };
    }
    const stale = await whyReadyIsStale(resource, look);
    // The secrets are read last, because devices that have followed an undo look up to date.
    const lost = resource.kind === "FleetDeployment" ? await change?.whySecretLost?.(resource) : undefined;
    if (lost !== undefined) return { state: "replaced", text: lost };
    return stale === undefined ? undefined : { state: "stale", text: stale };
  }

  /** Says so if the awaited status means nothing until `fleetctl nats resume`. A task that has ended stays so. */
  async #whyResumeIsNeeded(resource: Resource, unmet: Verdict | undefined, look: Look): Promise<string | undefined> {
    const { for: goals } = this.#options;
    const isWaiting = unmet?.state === "waiting";
    if (!isStaged(resource) || !goals.some(isReadyGoal)) {
      return isWaiting && goals.some(isStatusGoal) ? await whyRestoreHolds(look) : undefined;
    }
    const { name } = resource.metadata;
    const held = await whyRestoreHolds(look);
    const sinceMs = performance.now() - (this.#unrefusedAtMs.get(name) ?? -Infinity);
    if (held !== undefined || unmet?.state === "blocked" || (isWaiting && sinceMs < REFUSALS_CHECK_MS)) return held;
    const refused = await whyTargetsRefuse(resource, look);
    if (refused === undefined) this.#unrefusedAtMs.set(name, performance.now());
    else this.#unrefusedAtMs.delete(name);
    return refused;
  }

  /** Judges a resource, and schedules another check if no event may come. A wait of hours outlasts a read that fails. */
  async #check(name: string, resource: Resource | undefined, look: Look): Promise<Verdict | undefined> {
    const unmet = await this.#unmetGoal(resource, look).catch((error): Verdict => {
      if (!isFleetError(error) || error.retry !== "transient") throw error;
      return { state: "stale", text: errorText(error) };
    });
    const checks = this.#stale.get(name)?.checks ?? 0;
    if (unmet?.state !== "stale") this.#stale.delete(name);
    else this.#stale.set(name, { checks: checks + 1, dueMs: performance.now() + doubledMs(checks, RECHECK) });
    return unmet;
  }

  async reportTimeout(): Promise<ExitCode> {
    const { terminal } = this.#context;
    const { kind } = this.#options;
    const shown = [...this.#open].slice(0, FLEETCTL_PROBLEMS_MAX);
    if (shown.length === 0) await note(terminal, `timed out waiting for a matching ${KINDS[kind].singular}`);
    for (const [name, { text = "the server has not answered" }] of shown) {
      await note(terminal, `timed out waiting for ${qualifiedName(kind, name)}: ${text}`);
    }
    if (this.#open.size > shown.length) await note(terminal, `and ${this.#open.size - shown.length} more`);
    for (const [, { resource }] of shown) {
      if (resource !== undefined) await this.#options.explain?.(resource);
    }
    return EXIT.unfinished;
  }

  async #judge(names: readonly string[]): Promise<ExitCode | undefined> {
    const { fleet, terminal } = this.#context;
    const { explain, kind, for: goals, timeoutS } = this.#options;
    const mustExist = !wants(this.#options, "create") && !wants(this.#options, "delete");
    if (names.length === 0 && wants(this.#options, "create")) return undefined;
    if (names.length === 0 && mustExist) {
      throw new FleetError(`No ${KINDS[kind].singular} matches`, { code: "E_NOT_FOUND" });
    }
    this.#hasPicked = true;
    const look = { fleet };
    for (const name of names) {
      const { resource, text } = this.#open.get(name) ?? {};
      if (resource === undefined && mustExist) return await reportNotFound(kind, name, this.#context);
      const unmet = await this.#check(name, resource, look);
      if (unmet?.state === "replaced") {
        await note(terminal, `stopped waiting for ${qualifiedName(kind, name)}: ${unmet.text}`);
        return EXIT.conflict;
      }
      if (unmet === undefined) {
        this.#open.delete(name);
        await terminal.out(`${qualifiedName(kind, name)} condition met\n`);
        const left = goals.some(isReadyGoal) ? unawaitedText(resource) : undefined;
        if (left !== undefined) await note(terminal, `${qualifiedName(kind, name)} has ${left}`);
        continue;
      }
      // Leave out the failed devices in two cases. If the wait is blocked, `printAdvice` explains the problem below. If
      // the status is outdated, its failures belong to the previous change.
      const failures = unmet.state === "waiting" ? failuresOf(resource) : undefined;
      const awaited = unmet.state === "waiting" ? awaitedText(resource) : undefined;
      const why = [unmet.text, failures, awaited].filter(Boolean).join("; ");
      if (unmet.state === "blocked" && resource !== undefined) {
        await note(terminal, `${qualifiedName(kind, name)} needs attention: ${why}`);
        if (explain === undefined) await printAdvice(kind, resource, this.#context);
        else await explain(resource);
        return EXIT.blocked;
      }
      this.#open.set(name, { resource, text: why });
      const isShown = this.#names.size > 0 || failures !== undefined;
      const isNews = isShown && why !== text && timeoutS !== 0;
      if (isNews) await note(terminal, `waiting for ${qualifiedName(kind, name)}: ${why}`);
    }
    return this.#open.size === 0 ? EXIT.ok : undefined;
  }
}

function unawaitedText(resource: Resource | undefined): string | undefined {
  return resource && isStaged(resource) ? offlineTargetsText(resource) : undefined;
}

function awaitedText(resource: Resource | undefined): string | undefined {
  const text = resource && isStaged(resource) ? waitingText(awaitedBy(resource)) : undefined;
  return text && `it waits for ${text}`;
}

/** The failures of a release or deployment under its present spec, such as `1 failed (device-1: app: exited …)`. */
function failuresOf(resource: Resource | undefined): string | undefined {
  if (resource?.kind !== "AgentRelease" && resource?.kind !== "FleetDeployment") return undefined;
  const degraded = conditionOf(resource, "Degraded");
  if (degraded?.status !== "True" || isOutdated(resource)) return undefined;
  return withDetail(degraded.message, resource.status?.lastError);
}

/**
 * Whether a deployment waits only for devices that have rolled back to their previous containers. Waiting is then
 * pointless, because they do not retry for at least an hour. A release needs no such check, because its status says
 * `Stalled`.
 */
async function hasRolledBack(resource: Resource, fleet: FleetAccess): Promise<boolean> {
  if (resource.kind !== "FleetDeployment" || failuresOf(resource) === undefined) return false;
  if (deploymentState(resource) !== "Degraded") return false;
  if (deploymentProgress(resource) !== "blocked") return false;
  // Start with a cheap check. The deployment's status quotes one failed device, and if that device has not rolled back,
  // the answer is false. This avoids reading every device's report while devices are still retrying.
  if (!isRolledBack(resource.status?.lastFailure)) return false;
  const { found } = await fleet.deployments({ deploymentId: resourceIdentity(resource.metadata).uid });
  const failed = targetsOfDeployment(resource, found, new Map()).filter(({ state }) => state === "failed");
  return failed.length === resource.status?.failed && failed.every(({ status }) => isRolledBack(reportedValue(status)));
}

async function printAdvice<K extends ResourceKind>(
  kind: K,
  resource: ResourceOf[K],
  { fleet, terminal }: CommandContext,
) {
  const description = await KINDS[kind].describe(resource, fleet.nowMs(), fleet);
  const fields = resource.kind === "FleetDeployment" ? [applicationField(resource)] : [];
  await terminal.out(renderDescription({ ...description, blocks: [{ fields }] }, terminal));
}

// The values of `fleetctl wait --for`, which are those of `kubectl wait`.

type Goal =
  | { readonly kind: "create" }
  | { readonly kind: "delete" }
  | { readonly kind: "condition"; readonly type: string; readonly status: string }
  | {
    readonly kind: "jsonpath";
    readonly path: string;
    readonly select: Path;
    readonly value: string | undefined;
  };

interface Verdict {
  /**
   * Whether the goal of `fleetctl wait` is met. `blocked` means that it will not be met unless somebody acts, `outdated`
   * that the status does not cover the awaited change yet, and `replaced` that this change is gone. `stale` is like
   * `outdated`, but can end without a new status.
   */
  readonly state: "met" | "waiting" | "outdated" | "stale" | "blocked" | "replaced";
  readonly text: string;
}

function parseGoal(text: string): Goal {
  const kind = text.toLowerCase();
  if (kind === "create" || kind === "delete") return { kind };
  const [, type, status = "True"] = /^condition=([^=]+)(?:=(.*))?$/.exec(text) ?? [];
  if (type !== undefined) {
    return {
      kind: "condition",
      type: among(Object.keys(CONDITION_REASONS), type),
      status: among(["True", "False", "Unknown"], status),
    };
  }
  const [, braced, bare, value] = /^jsonpath=(?:'?\{(.+?)\}'?|(\.[^=]+))(?:=["']?(.+?)["']?)?$/.exec(text) ?? [];
  const path = braced ?? bare;
  if (path !== undefined) return { kind: "jsonpath", path, select: parsePath(path), value };
  throw new InvalidArgumentError("Expected condition=TYPE[=STATUS], jsonpath={PATH}[=VALUE], create or delete.");
}

function among(names: readonly string[], given: string): string {
  const name = names.find((known) => known.toLowerCase() === given.toLowerCase());
  if (name !== undefined) return name;
  throw new InvalidArgumentError(`Expected one of ${names.join(", ")}${suggestion(given, names) || "."}`);
}

function isStatusGoal(goal: Goal): boolean {
  return goal.kind === "condition" || (goal.kind === "jsonpath" && /^\W*status\b|^\W*\.\./.test(goal.path));
}

function isReadyGoal(goal: Goal): boolean {
  return goal.kind === "condition" && goal.type === "Ready" && goal.status === "True";
}

/** Whether a resource's status is missing or describes a previous spec, as it does just after an apply. */
function isOutdated({ metadata: { generation }, status }: Resource): boolean {
  return status === undefined || (status.observedGeneration ?? generation) < generation;
}

/**
 * Whether a release or deployment cannot become ready unless somebody acts. Devices retry a deployment, so failures
 * alone do not block one.
 */
function isBlocked(resource: Resource): boolean {
  if (resource.kind === "AgentRelease") return releaseProgress(resource) === "blocked";
  return resource.kind === "FleetDeployment" &&
    ["Held", "Paused", "RemovalPending"].includes(deploymentState(resource));
}

/**
 * Decides whether a resource meets a goal, may still meet it, or is blocked.
 *
 * @param resource Undefined if it does not exist
 */
function judgeGoal(goal: Goal, resource: ResourceOf[ResourceKind] | undefined): Verdict {
  const verdict = (isMet: boolean, text: string, isFinal = false): Verdict => (
    { state: isMet ? "met" : isFinal ? "blocked" : "waiting", text }
  );
  if (resource === undefined) return verdict(goal.kind === "delete", "it does not exist");
  if (goal.kind === "create" || goal.kind === "delete") return verdict(goal.kind === "create", "it exists");
  const { status } = resource;
  const isOfStatus = isStatusGoal(goal);
  if (isOutdated(resource) && isOfStatus) return verdict(false, "the operator has not processed this spec yet");
  const hasEnded = resource.kind === "TaskRun" && resource.status !== undefined && isTerminalRun(resource.status.phase);
  if (goal.kind === "jsonpath") {
    const found = goal.select(resource).map(valueText);
    const isMet = found.length > 0 && found.every((text) => (goal.value ?? text) === text);
    return verdict(isMet, `${goal.path} is ${found.length > 0 ? found.join(" ") : "not set"}`, hasEnded && isOfStatus);
  }
  const left = isReadyGoal(goal) ? unawaitedText(resource) : undefined;
  if (left !== undefined) return verdict(true, left);
  const found = status?.conditions?.find(({ type }) => type === goal.type);
  const text = found ? `${found.type} is ${found.status}: ${found.message}` : `it has no condition ${goal.type}`;
  const isRolloutBlocked = isReadyGoal(goal) && isBlocked(resource);
  const stalled = status?.conditions?.find(({ type }) => type === "Stalled");
  if (stalled !== undefined && isReadyGoal(goal) && !isRolloutBlocked) {
    return verdict(false, stalled.message, true);
  }
  // The `Stalled` condition exists only while it is true, so its absence counts as `False`.
  const absent = goal.type === "Stalled" ? "False" : undefined;
  return verdict((found?.status ?? absent) === goal.status, text, hasEnded || isRolloutBlocked);
}
