/**
 * Executes a planned restart: stops its containers, creates them again if it is asked to, and starts them.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { RESTART_SCHEMA, type RestartAnswer } from "../../../contracts/history/restart.ts";
import { rehearse, removeStopped } from "../act/apply_change.ts";
import {
  type ApplyOptions,
  createContainer,
  isDiskFull,
  isExpectedFailure,
  largeLayerBytes,
  startContainer,
} from "../act/apply_steps.ts";
import { isComplete, type Stopped } from "../act/container_stops.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import { podmanName } from "../container_labels.ts";
import { refusal, type Restarted, type RestartPlan } from "../plan/plan_restart.ts";

export interface RestartOptions extends ApplyOptions {
  readonly announceStop: AnnounceStop;
}

export interface RestartOutcome {
  readonly answer: RestartAnswer;
  /**
   * The containers that were started, or will be once their dependencies are ready, keyed by container ID. A recreated
   * container is listed under its new ID.
   */
  readonly started: ReadonlyMap<string, Restarted>;
}

/**
 * Restarts or recreates the planned containers. If one fails, the others still start. The agent's regular checks later
 * deal with any container that stays down.
 */
export async function applyRestart(plan: RestartPlan, options: RestartOptions): Promise<RestartOutcome> {
  const { containers, recreates } = plan;
  const started = new Map<string, Restarted>();
  const problems = new Map<string, string>();
  const attempt = async (one: Restarted, step: () => Promise<void>) => {
    options.onProgress();
    try {
      await step();
    } catch (error) {
      if (!isExpectedFailure(error)) throw error;
      problems.set(one.name, `${one.name}: ${errorText(error)}`);
    }
    options.onProgress();
  };
  const containersWithoutProblem = () => containers.filter(({ name }) => !problems.has(name));

  for (const one of recreates ? containers : []) await attempt(one, () => requireCreatable(one, plan, options));
  const [obstacle] = problems.values();
  if (obstacle !== undefined) return { answer: refusal("Failed", `${obstacle}; no container was touched`), started };

  await options.announceStop({ kind: "restart", restart: plan });
  const stopped = await stopForRestart(containers, options);
  for (const [one, error] of stopped.failures) await attempt(one, () => Promise.reject(error));
  const killed = stopped.killed.length > 0 ? stopped.killed.map(({ name }) => name) : undefined;
  if (!isComplete(stopped)) {
    const [cause = "its agent is stopping"] = problems.values();
    const failure = refusal("Failed", `${cause}; the containers that have stopped will start again`);
    return { answer: defined({ ...failure, killed }), started };
  }
  for (const one of recreates ? containersWithoutProblem() : []) {
    await attempt(one, () => removeStopped(one.container, options));
  }
  for (const one of containersWithoutProblem()) {
    await attempt(one, async () => {
      const id = recreates ? await createContainer(one.slot, podmanName(one.slot.owner), options) : one.container.id;
      if (!one.waits) await startContainer(one.slot, id, options);
      started.set(id, one);
    });
  }
  const [message] = problems.values();
  const answer = defined({
    schema: RESTART_SCHEMA,
    restarted: containersWithoutProblem().filter(({ waits }) => !waits).map(({ name }) => name),
    waiting: containersWithoutProblem().filter(({ waits }) => waits).map(({ name }) => name),
    killed,
    problem: message === undefined ? undefined : { reason: "Failed" as const, message: bounded(message) },
  });
  return { answer, started };
}

/**
 * Throws unless a container could be recreated after its removal. It could not if its secret or hardware is gone, or if
 * the disk is full and has no reserve left. A full disk is accepted if one of the restarted containers has a large
 * writable layer, because removing it frees space.
 */
async function requireCreatable({ slot }: Restarted, plan: RestartPlan, options: ApplyOptions): Promise<void> {
  try {
    await rehearse(slot, options);
  } catch (error) {
    if (!isDiskFull(error) || !await freesSpace(plan, options)) throw error;
  }
}

async function freesSpace({ containers }: RestartPlan, { engine }: ApplyOptions): Promise<boolean> {
  for (const { container } of containers) if (await largeLayerBytes(container.id, engine) > 0) return true;
  return false;
}

export function stopForRestart(
  containers: readonly Restarted[],
  { stopContainers }: ApplyOptions,
  isCancelled?: () => boolean,
): Promise<Stopped<Restarted>> {
  return stopContainers(containers.filter(({ container }) => container.phase !== "created"), isCancelled);
}
