/**
 * Learns from the devices' reports which entry schema the agents of each version read. A version's number says nothing
 * about that, because users choose it.
 *
 * @module
 */
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../contracts/deployments/entry_schema.ts";
import type { WorkloadSupport } from "../../contracts/devices/device.ts";
import { type DeviceStatus, EARLIER_AGENTS_MAX } from "../../contracts/membership/device_resource.ts";

/** What lets a device have a release whose agent is too old for the device's deployments. */
export const RELEASE_TOO_OLD_CURE =
  "release a newer agent, or first deploy without the newer fields, such as a stopTimeoutSeconds above 30";

type AgentSchema = NonNullable<DeviceStatus["earlierAgents"]>[number];

/** The agent that a device runs, if it reads less than the newest schema. */
function limitedAgent(status: DeviceStatus | undefined): AgentSchema | undefined {
  const { agentVersion: version, workloads: { schema = Infinity } = {} } = status ?? {};
  return version !== undefined && schema < DESIRED_ENTRY_SCHEMA_NEWEST ? { version, schema } : undefined;
}

/**
 * Adds `earlierAgents` to a device's next status. Without that list, nothing would be known of a version once the whole
 * fleet has left it, which is when an undo goes back to it.
 */
export function withEarlierAgents(status: DeviceStatus, previous: DeviceStatus | undefined): DeviceStatus {
  const left = previous?.agentVersion === status.agentVersion ? undefined : limitedAgent(previous);
  const known = previous?.earlierAgents;
  if (left === undefined) return known === undefined ? status : { ...status, earlierAgents: known };
  const others = known?.filter(({ version }) => version !== left.version) ?? [];
  return { ...status, earlierAgents: [...others, left].slice(-EARLIER_AGENTS_MAX) };
}

/** The schemas below the newest that a fleet's present and earlier agents have reported. */
export class AgentSchemas {
  /** How many reports there are, by version and schema. */
  readonly #reports = new Map<string, Map<number, number>>();

  /** Counts a device's status `after` in place of `before`. */
  replace(before: DeviceStatus | undefined, after: DeviceStatus | undefined): void {
    this.#count(after, 1);
    this.#count(before, -1);
  }

  /** The lowest schema that an agent of a version has reported. Undefined if none has reported less than the newest. */
  of(version: string): number | undefined {
    const schemas = this.#reports.get(version);
    return schemas && Math.min(...schemas.keys());
  }

  #count(status: DeviceStatus | undefined, change: 1 | -1): void {
    for (const agent of [limitedAgent(status), ...status?.earlierAgents ?? []]) {
      if (agent === undefined) continue;
      const schemas = this.#reports.get(agent.version) ?? new Map<number, number>();
      const count = (schemas.get(agent.schema) ?? 0) + change;
      if (count > 0) schemas.set(agent.schema, count);
      else schemas.delete(agent.schema);
      if (schemas.size > 0) this.#reports.set(agent.version, schemas);
      else this.#reports.delete(agent.version);
    }
  }
}

/**
 * Whether a device would lose a workload with an agent that reads `releaseSchema`. What its present agent cannot read
 * either is no loss.
 *
 * @param desiredSchema The highest schema among the deployments that the device should run
 */
export function isTooOldFor(
  support: WorkloadSupport | undefined,
  desiredSchema: number | undefined,
  releaseSchema: number | undefined,
): boolean {
  if (!support?.enabled || releaseSchema === undefined) return false;
  return releaseSchema < Math.min(support.schema, Math.max(desiredSchema ?? 0, support.schemaInUse ?? 0));
}
