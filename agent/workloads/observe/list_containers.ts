/**
 * Asks Podman for the agent's containers, and adds what its list does not show.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { type ListingOptions, listOwn } from "../former_ids.ts";
import type { ContainerIdentities } from "./container_identities.ts";
import type { ContainerSurvey } from "./container_survey.ts";
import type { InterruptedRuns } from "./interrupted_runs.ts";
import type { PodmanOutage } from "./podman_outage.ts";

interface ListingParts extends ListingOptions {
  readonly interrupted: Pick<InterruptedRuns, "markInterrupted">;
  readonly survey: Pick<ContainerSurvey, "update">;
  readonly identities: Pick<ContainerIdentities, "update">;
  readonly outage: Pick<PodmanOutage, "end" | "recordFailure">;
  readonly onProgress: () => void;
}

/**
 * Lists the agent's containers and inspects any new ones. Marks the containers that were interrupted, such as by a
 * shutdown, so that the agent does not mistake them for completed jobs.
 *
 * @returns null if Podman does not answer, or the signal has aborted
 */
export async function listContainers(parts: ListingParts, signal: AbortSignal): Promise<EngineContainer[] | null> {
  const { identities, interrupted, onProgress, outage, survey } = parts;
  try {
    const listed = await listOwn(parts, signal);
    // First mark the containers that were interrupted, such as by a shutdown. Otherwise `survey.update` would record
    // them as jobs that ran to completion.
    const containers = interrupted.markInterrupted(listed);
    await survey.update(containers, onProgress, signal);
    await identities.update(containers);
    outage.end();
    return containers;
  } catch (error) {
    if (signal.aborted) return null;
    if (!isFleetError(error)) throw error;
    outage.recordFailure(error);
    return null;
  }
}
