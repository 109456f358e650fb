/**
 * `fleetctl wait`
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { CONDITIONS_OF_KIND } from "../../../fleet/resources/conditions.ts";
import { applicationField } from "../../../fleet/deployments/kind.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { ResourceOf } from "../../../fleet/ports/resource_store.ts";
import { type ResourceEvent, watchResources } from "../../../fleet/stores/store_source.ts";
import { onAbort, soonest } from "../../../lib/async.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import {
  kindArgument,
  type NamedResources,
  selectedTargetOf,
  type SelectionOptions,
  selectorOption,
} from "../../arguments.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../../manifest/read_manifest.ts";
import { renderDescription } from "../../render/description.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { findResources, isSelected, reportNotFound } from "../listing.ts";
import { AwaitedResource, awaitedText, type Expectation, failuresOf } from "../../waiting/awaited_resource.ts";
import { type Goal, isReadyGoal, isStatusGoal, parseGoal, type Resource, unawaitedText } from "../../waiting/goals.ts";

/** Largest `--timeout` of `fleetctl wait`, in s: two weeks, well within what a timer supports. */
const WAIT_TIMEOUT_MAX_S = 1_209_600;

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

export interface WaitOptions extends NamedResources, WaitFlags, Expectation {
  readonly timeoutS: number | undefined;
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

/**
 * Tracks resources until they meet the goals. As in kubectl, a selector picks its resources once, and a resource is
 * done when it first meets the goals.
 */
class Waiter {
  readonly #options: WaitOptions;
  readonly #context: CommandContext;
  readonly #names: ReadonlySet<string>;
  /** The resources that have not met the goals yet, by name. */
  readonly #open: Map<string, AwaitedResource>;
  #hasListed = false;
  #hasPicked = false;

  constructor(options: WaitOptions, context: CommandContext) {
    this.#options = options;
    this.#context = context;
    this.#names = new Set(options.names);
    this.#open = new Map(options.names.map((name) => [name, new AwaitedResource(options)]));
  }

  /**
   * Reads the named resources whose status is awaited. In a NATS cluster, the watch may begin on a replica that lags,
   * and so lack a resource or show its previous spec. These copies count until the watch has caught up.
   */
  async readNamed(): Promise<void> {
    if (this.#names.size === 0 || !this.#options.for.some(isStatusGoal)) return;
    const { found } = await findResources(this.#options, this.#context, () => {});
    for (const resource of found) this.#open.set(resource.metadata.name, new AwaitedResource(this.#options, resource));
  }

  /** How soon to judge again without an event, in ms. A stale status can become true again without being rewritten. */
  get recheckMs(): number | undefined {
    const dueMs = this.#open.values().reduce<number | null>((due, { recheckAtMs }) => soonest(due, recheckAtMs), null);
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
      return await this.#judge([...this.#open].sort(([a], [b]) => a < b ? -1 : 1));
    }
    const resource = event.kind === "put" ? event.resource : undefined;
    const name = event.kind === "put" ? event.resource.metadata.name : event.name;
    if (this.#names.size === 0 && !this.#hasPicked) {
      if (event.kind !== "delete" && isSelected(resource, selector)) {
        this.#open.set(name, new AwaitedResource(this.#options));
      } else this.#open.delete(name);
    }
    const awaited = this.#open.get(name);
    if (awaited === undefined) return undefined;
    if (event.kind === "malformed") {
      throw new FleetError(`Cannot wait for ${qualifiedName(kind, name)}: ${event.problem}`, {
        code: "E_STORE_MALFORMED",
      });
    }
    return awaited.update(resource) && this.#hasListed ? await this.#judge([[name, awaited]]) : undefined;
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

  async #judge(resources: readonly (readonly [string, AwaitedResource])[]): Promise<ExitCode | undefined> {
    const { fleet, terminal } = this.#context;
    const { explain, kind, for: goals, timeoutS } = this.#options;
    const mustExist = !wants(this.#options, "create") && !wants(this.#options, "delete");
    if (resources.length === 0 && wants(this.#options, "create")) return undefined;
    if (resources.length === 0 && mustExist) {
      throw new FleetError(`No ${KINDS[kind].singular} matches`, { code: "E_NOT_FOUND" });
    }
    this.#hasPicked = true;
    const look = { fleet };
    for (const [name, awaited] of resources) {
      const { resource, text } = awaited;
      if (resource === undefined && mustExist) return await reportNotFound(kind, name, this.#context);
      const unmet = await awaited.judge(look);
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
      const devices = unmet.state === "waiting" ? awaitedText(resource) : undefined;
      const why = [unmet.text, failures, devices].filter(Boolean).join("; ");
      if (unmet.state === "blocked" && resource !== undefined) {
        await note(terminal, `${qualifiedName(kind, name)} needs attention: ${why}`);
        if (explain === undefined) await printAdvice(kind, resource, this.#context);
        else await explain(resource);
        return EXIT.blocked;
      }
      awaited.text = why;
      const isShown = this.#names.size > 0 || failures !== undefined;
      const isNews = isShown && why !== text && timeoutS !== 0;
      if (isNews) await note(terminal, `waiting for ${qualifiedName(kind, name)}: ${why}`);
    }
    return this.#open.size === 0 ? EXIT.ok : undefined;
  }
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
