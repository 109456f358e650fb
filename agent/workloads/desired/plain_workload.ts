/**
 * Fills this device's ID, labels and secrets into its desired containers, without side effects.
 *
 * The ID and labels become environment variables. Each secret becomes a Podman secret with its version in its name. A
 * new label or secret thus changes the container's definition, and is tested and rolled back like any other change.
 *
 * Rollback needs a separate name for each version. Podman rereads a secret variable whenever a container starts, so
 * with one name the old container would get the new value. Also, Podman before 4.7 cannot replace a secret.
 *
 * @module
 */
import { defaultSecretTarget } from "../../../contracts/containers/container_conflicts.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { type DeviceValues, VALUES_ENTRY_SCHEMA } from "../../../contracts/containers/secrets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { missingLabel, whyUnfit } from "../../../contracts/deployments/device_fitness.ts";
import { entrySchemaOf } from "../../../contracts/deployments/entry_schema.ts";
import type { WorkloadSupport } from "../../../contracts/devices/device.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";

/**
 * A secret's name is cut to this many characters before the agent appends its suffix, because Podman 4 allows only 64
 * in total. Shortened names cannot collide, because the suffix contains a unique version.
 */
const NAME_KEPT_CHARS = 32;
/**
 * Matches the suffix that the agent adds to a secret's name in Podman: a hash of the device ID, then the secret's
 * version.
 */
const DELIVERED = /(\.fleet-[0-9a-f]{6}-)([0-9a-f]+)$/;

/**
 * Resolves the device's variables and secrets in every workload, and marks those that the device cannot run as
 * unusable.
 *
 * @param support What the device supports; undefined while that is unknown
 */
export function plainState(desiredState: DesiredState, deviceId: string, support?: WorkloadSupport): DesiredState {
  const entries = [...desiredState.entries].map(([token, entry]) =>
    [token, { ...entry, workload: plainWorkload(entry, deviceId, support) }] as const
  );
  return { ...desiredState, entries: new Map(entries) };
}

function plainWorkload(
  { values = {}, workload }: DesiredStateEntry,
  deviceId: string,
  support: WorkloadSupport | undefined,
): DesiredStateEntry["workload"] {
  if (workload.kind !== "containers") return workload;
  const podmanV0 = { containers: [...workload.containers] };
  // Skip the check for privileged ports if older agents could run this workload too. Older agents did not check ports,
  // and root can allow Podman's helpers to bind low ports. So the check could reject a workload that is already
  // running.
  const isEarlier = entrySchemaOf(podmanV0) < VALUES_ENTRY_SCHEMA;
  const unfit = whyUnfit(support && isEarlier ? { ...support, lowestPort: 1 } : support, podmanV0) ??
    missingLabel(values.labels, podmanV0);
  if (unfit !== undefined) return { kind: "unusable", reason: unfit.reason, error: bounded(unfit.error) };
  const containers: WorkloadContainer[] = [];
  for (const { deviceEnv = {}, ...container } of workload.containers) {
    const variables = Object.entries(deviceEnv).map(([variable, { default: fallback = "", from, label = "" }]) =>
      [variable, from === "id" ? deviceId : ownValue(values.labels, label) ?? fallback] as const
    );
    containers.push({
      ...container,
      ...variables.length > 0 && { env: { ...container.env, ...Object.fromEntries(variables) } },
      ...container.secrets && { secrets: container.secrets.map((secret) => plainSecret(secret, deviceId, values)) },
    });
  }
  return { kind: "containers", containers };
}

type UsedSecret = NonNullable<WorkloadContainer["secrets"]>[number];

function plainSecret(secret: UsedSecret, deviceId: string, { secrets }: DeviceValues): UsedSecret {
  const version = ownValue(secrets, secret.name);
  if (version === undefined) return secret;
  const name = secret.name.slice(0, NAME_KEPT_CHARS) + markOf(deviceId) + version;
  return secret.env === undefined
    ? { ...secret, name, target: secret.target ?? defaultSecretTarget(secret.name) }
    : { ...secret, name };
}

/** Extracts the version from a Podman secret's name. Undefined if the name lacks this device's suffix. */
export function deliveredVersion(name: string, deviceId: string): string | undefined {
  const [, mark, version] = DELIVERED.exec(name) ?? [];
  return mark === markOf(deviceId) ? version : undefined;
}

/** Whether the container uses a Podman secret that the agent created under an earlier ID of this device. */
export function hasFormerSecret({ secrets = [] }: WorkloadContainer, deviceId: string): boolean {
  return secrets.some(({ name }) => DELIVERED.test(name) && deliveredVersion(name, deviceId) === undefined);
}

/**
 * The part of a secret's name that identifies the device. If several agents share one Podman, each uses this mark to
 * leave the others' secrets alone.
 */
function markOf(deviceId: string): string {
  return `.fleet-${sha256Hex(new TextEncoder().encode(deviceId)).slice(0, 6)}-`;
}

function ownValue(values: Readonly<Record<string, string>> = {}, key: string): string | undefined {
  return Object.hasOwn(values, key) ? values[key] : undefined;
}
