/**
 * What Podman refuses, as the status of a deployment tells it.
 *
 * @module
 */
import type { DeploymentReason } from "../../contracts/fleet_deployment.ts";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import type { Problem, Step } from "./plan_containers.ts";

const REASONS = {
  pull: "ImageUnavailable",
  create: "CreateFailed",
  rename: "RenameFailed",
  start: "StartFailed",
  stop: "StopFailed",
  remove: "RemoveFailed",
} as const satisfies Partial<Record<Step["kind"], DeploymentReason>>;

/** Codes that have a reason of their own, whichever step met them. */
const CODE_REASONS: Readonly<Record<string, DeploymentReason>> = {
  E_ENGINE_NO_IMAGE: "ImageUnavailable",
  E_ENGINE_NAME_TAKEN: "NameTaken",
  E_ENGINE_NO_SECRET: "SecretMissing",
};

/** Why a container cannot be had as it is. */
export class StepFailure extends Error {
  readonly problem: Problem;

  constructor(reason: DeploymentReason, error: string) {
    super(error);
    this.problem = { reason, error: bounded(error) };
  }
}

/**
 * Asks the engine for one change.
 *
 * @param kind What it is asked for
 * @param call Asks
 * @throws {StepFailure} when the engine refuses, or does not do it in time: other containers may fare better
 * @throws {FleetError} `E_ENGINE_UNREACHABLE`
 */
export async function during<T>(kind: keyof typeof REASONS, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (!isFleetError(error) || error.code === "E_ENGINE_UNREACHABLE") throw error;
    throw new StepFailure(CODE_REASONS[error.code] ?? REASONS[kind], errorText(error));
  }
}
