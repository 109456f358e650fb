/**
 * One executor per effect, typed so that a missing one does not compile. An executor runs an effect and returns what
 * happened; it throws the abort of its signal, or a fault of this program.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { ROLLBACK_RETRY_MAX_MS, ROLLBACK_RETRY_MIN_MS } from "../../contracts/limits.ts";
import type { ManagedPaths } from "../../contracts/managed_paths.ts";
import { backoffMs, type Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { selectLink } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import { prepareCandidate } from "./candidate.ts";
import type { Effect, EffectKind } from "./effect.ts";
import type { EventBody } from "./event.ts";
import type { Finding } from "./record.ts";
import { judgeStart, judgeStop } from "./verdict.ts";
import type { Fetcher, Prober, ServiceManager } from "./ports.ts";

/** The outside, as the executors use it. */
export interface EffectContext {
  readonly fs: FileSystem;
  readonly paths: ManagedPaths;
  readonly fetcher: Fetcher;
  readonly prober: Prober;
  readonly services: ServiceManager;
  readonly clock: Clock;
  readonly log: Logger;
  /** Id of this boot, where it is known. */
  readonly bootId?: string;
  /** Scaled bounds of the pauses, in ms; tests lower them. */
  readonly retryMinMs?: number;
  readonly retryMaxMs?: number;
}

type Executor<K extends EffectKind> = (
  context: EffectContext,
  effect: Extract<Effect, { kind: K }>,
  run: EffectRun,
) => Promise<EventBody>;

/** What an execution knows beside its effect. */
export interface EffectRun {
  readonly signal: AbortSignal;
  /** How many pauses came before this one without another phase, from 0. */
  readonly waits: number;
}

/**
 * The reason of an error code: `E_DIGEST_MISMATCH` is `DigestMismatch`.
 *
 * @param code An error's code
 */
export function reasonOfCode(code: string): string {
  return code.replace(/^E_/, "").toLowerCase().replaceAll(
    /(?:^|_)([a-z0-9])/g,
    (_, first: string) => first.toUpperCase(),
  );
}

function findingOf(error: unknown): Finding {
  if (!(error instanceof FleetError)) {
    return { reason: "Internal", failureClass: "internal", error: bounded(errorText(error)) };
  }
  return { reason: reasonOfCode(error.code), failureClass: error.failureClass, error: bounded(errorText(error)) };
}

/** Points the link at a binary that is there; returns the problem, if there is one. */
async function select({ fs, paths, log }: EffectContext, path: string): Promise<string | undefined> {
  try {
    if ((await fs.stat(path))?.kind !== "file") return `${path} is not there`;
    await selectLink(fs, paths.agentLink, path);
    return undefined;
  } catch (error) {
    const problem = bounded(errorText(error));
    // A disk that went read-only may refuse to sync a link that selects the right binary already.
    const selects = isFleetError(error, "E_FSYNC") && await fs.readLink(paths.agentLink).catch(() => null) === path;
    if (!selects) return problem;
    log.warn("the link may change back with the power", { link: paths.agentLink, error: problem });
    return undefined;
  }
}

const EXECUTORS: { readonly [K in EffectKind]: Executor<K> } = {
  PrepareCandidate: async (context, { attempt, targetPath }, { signal }) => {
    try {
      const prepared = await prepareCandidate(context, attempt, targetPath, signal);
      context.log.info("candidate prepared", { ...prepared, targetPath });
      return { kind: "CandidatePrepared" };
    } catch (error) {
      return { kind: "PreparationFailed", finding: findingOf(error) };
    }
  },
  ProbeCandidate: async ({ prober }, { targetPath, targetVersion }, { signal }) => {
    const outcome = await prober.probe(targetPath, targetVersion, signal);
    if (outcome.kind === "passed") return { kind: "ProbePassed" };
    const { kind: _kind, ...finding } = outcome;
    return { kind: "ProbeFailed", finding: { ...finding, error: bounded(finding.error) } };
  },
  StopService: async ({ services }) => judgeStop(await services.stop()),
  SelectBinary: async (context, { path }) => {
    const error = await select(context, path);
    return error === undefined ? { kind: "BinarySelected" } : { kind: "SelectionFailed", error };
  },
  RestorePrevious: async (context, { path }) => {
    const error = await select(context, path);
    return error === undefined ? { kind: "PreviousRestored" } : { kind: "RestoreFailed", error };
  },
  StartService: async ({ services, bootId }) => {
    const event = judgeStart(await services.start(), services.unit);
    return event.kind === "ServiceStarted" && bootId !== undefined ? { ...event, bootId } : event;
  },
  LeaveService: async ({ services }) => {
    await services.leaveRunning();
    return { kind: "ServiceLeft" };
  },
  Wait: async ({ clock, retryMinMs, retryMaxMs }, _effect, { signal, waits }) => {
    const minMs = retryMinMs ?? ROLLBACK_RETRY_MIN_MS;
    await clock.sleep(backoffMs(waits, { minMs, maxMs: retryMaxMs ?? ROLLBACK_RETRY_MAX_MS }), signal);
    return { kind: "RetryDue" };
  },
};

/**
 * Runs one effect.
 *
 * @param context The outside
 * @param effect The effect
 * @param run Signal and repetition count
 */
export function execute(context: EffectContext, effect: Effect, run: EffectRun): Promise<EventBody> {
  const executor = EXECUTORS[effect.kind] as Executor<EffectKind>;
  return executor(context, effect as never, run);
}
