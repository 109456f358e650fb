/**
 * Decides whether a device can run a workload. The agent, rollouts and previews all use this module, so they cannot
 * disagree.
 *
 * The agent cannot look into `/dev`. So a preview knows which hardware is allowed, but not what is plugged in.
 *
 * @module
 */
import { entrySchemaOf } from "./entry_schema.ts";
import type { WorkloadSupport } from "../devices/device.ts";
import type { PodmanV0, WorkloadContainer } from "../containers/podman_workload.ts";

/** Why a device cannot run a workload until someone changes the device. */
export interface Unfitness {
  readonly reason:
    | "PodmanDisabled"
    | "UnknownWorkload"
    | "NotGranted"
    | "PackageMissing"
    | "FeatureMissing"
    | "LabelMissing";
  readonly error: string;
}

/** Named in `missingFeatures` if the kernel does not let Podman limit memory. */
export const FEATURE_MEMORY_LIMIT = "limits.memoryMiB";
/** Named in `missingFeatures` if Podman cannot keep a deployment's network apart from the others. */
export const FEATURE_SHARED_NETWORK = "sharedNetwork";
/** Named in `missingFeatures` if the device lacks the program that Podman runs as a container's first process. */
export const FEATURE_INIT = "init";

/** The error message that goes with the reason `PodmanDisabled`. */
export const CONTAINERS_OFF = "containers are off on the device; it needs install.sh --podman";

const FEATURES: readonly { name: string; needs: string; isUsedBy: (container: WorkloadContainer) => boolean }[] = [
  { name: FEATURE_SHARED_NETWORK, needs: "Podman 4 or newer", isUsedBy: ({ sharedNetwork }) => sharedNetwork === true },
  {
    name: FEATURE_MEMORY_LIMIT,
    needs: "the kernel's memory controller (cgroup_enable=memory)",
    isUsedBy: ({ limits }) => limits?.memoryMiB !== undefined,
  },
  { name: FEATURE_INIT, needs: "apt-get install catatonit", isUsedBy: ({ init }) => init === true },
];

/** Why a device cannot run a workload. Undefined if nothing that the device has reported stands in the way. */
export function whyUnfit(support: WorkloadSupport | undefined, workload: PodmanV0): Unfitness | undefined {
  if (support === undefined) return undefined;
  if (!support.enabled) {
    return { reason: "PodmanDisabled", error: CONTAINERS_OFF };
  }
  if (support.schema < entrySchemaOf(workload)) {
    return { reason: "UnknownWorkload", error: "the agent is too old for some fields of the workload" };
  }
  const lacking = FEATURES.filter(({ isUsedBy, name }) =>
    support.missingFeatures?.includes(name) && workload.containers.some(isUsedBy)
  );
  if (lacking.length > 0) {
    return {
      reason: "FeatureMissing",
      error: lacking.map(({ name, needs }) => `${name} needs ${needs}`).join(", and "),
    };
  }
  const options = missingGrants(support, workload.containers);
  if (options.length > 0) return { reason: "NotGranted", error: `it needs install.sh ${options.join(" ")}` };
  const { missingPackages = [] } = support;
  if (missingPackages.length > 0 && workload.containers.some(({ sharedNetwork }) => sharedNetwork)) {
    return { reason: "PackageMissing", error: `its network needs apt-get install ${missingPackages.join(" ")}` };
  }
  return undefined;
}

/**
 * Finds a variable in `deviceEnv` whose label the device lacks and which has no default. Undefined if there is none.
 */
export function missingLabel(
  labels: Readonly<Record<string, string>> = {},
  { containers }: PodmanV0,
): Unfitness | undefined {
  for (const { deviceEnv = {}, name } of containers) {
    for (const [variable, { default: fallback, label }] of Object.entries(deviceEnv)) {
      if (label === undefined || fallback !== undefined || Object.hasOwn(labels, label)) continue;
      const error = `${name}: the device has no label ${label}, and ${variable} has no default`;
      return { reason: "LabelMissing", error };
    }
  }
  return undefined;
}

/**
 * The options of `install.sh` that would grant the hardware and ports that the containers lack. All are listed at once,
 * so that one visit to the device is enough.
 */
function missingGrants(
  { allowedDevices = [], lowestPort = 0 }: WorkloadSupport,
  containers: readonly WorkloadContainer[],
): string[] {
  const sources = new Set(containers.flatMap(({ devices = [] }) => devices.map(({ source }) => source)));
  const refused = [...sources].filter((source) => !allowedDevices.some((grant) => covers(grant, source)));
  const port = Math.min(...containers.flatMap(({ ports = [] }) => ports.map(({ hostPort }) => hostPort)));
  return [...refused.map((path) => `--allow-device ${path}`), ...port < lowestPort ? [`--lowest-port ${port}`] : []];
}

function covers(grant: string, path: string): boolean {
  return grant.endsWith("*") ? path.startsWith(grant.slice(0, -1)) : `${path}/`.startsWith(`${grant}/`);
}
