/**
 * The registry of resource kinds. To add a kind, declare its type in `RESOURCE_KINDS` and `ResourceOf`, write its
 * definition in this folder, and list it here. The store then accepts it, and `fleetctl get`, `watch`, `describe`,
 * `apply` and `delete` work on it.
 *
 * @module
 */
import { RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import type { ResourceOf } from "../ports/resource_store.ts";
import { RELEASE_KIND } from "../releases/kind.ts";
import { DEVICE_KIND } from "../devices/listing/kind.ts";
import { DEPLOYMENT_KIND } from "../deployments/kind.ts";
import type { KindDefinition } from "../resources/kind.ts";
import { TASK_KIND } from "../tasks/kind.ts";
import { SCHEDULE_KIND } from "../schedules/kind.ts";
import { withFailureAdvice } from "./staged.ts";
import { withoutQuoted } from "../display/repeats.ts";

export const KINDS: { readonly [K in ResourceKind]: KindDefinition<ResourceOf[K]> } = {
  Device: withoutRepeatedErrors(DEVICE_KIND),
  AgentRelease: withoutRepeatedErrors(RELEASE_KIND),
  FleetDeployment: withoutRepeatedErrors({
    ...DEPLOYMENT_KIND,
    describe: async (deployment, nowMs, fleet) =>
      await withFailureAdvice(await DEPLOYMENT_KIND.describe(deployment, nowMs, fleet), deployment, fleet),
  }),
  TaskRun: TASK_KIND,
  TaskSchedule: SCHEDULE_KIND,
};

/** Wraps a kind's `describe` to avoid showing an error twice. If the advice quotes an error, the details omit it. */
function withoutRepeatedErrors<R extends ResourceOf[ResourceKind]>(kind: KindDefinition<R>): KindDefinition<R> {
  return {
    ...kind,
    describe: async (resource, nowMs, fleet) => {
      const description = await kind.describe(resource, nowMs, fleet);
      return { ...description, blocks: withoutQuoted(description.blocks, description.advice) };
    },
  };
}

/** Every lower-case word that selects a kind on the command line. */
export function namesOfKind(kind: ResourceKind): string[] {
  const { singular, plural, aliases } = KINDS[kind];
  return [...new Set([plural, singular, `${kind.toLowerCase()}s`, kind.toLowerCase(), ...aliases])];
}

/** Lists the kinds in words: `devices, releases, deployments, tasks or schedules`. */
export function kindsText(number: "singular" | "plural"): string {
  const words = RESOURCE_KINDS.map((kind) => KINDS[kind][number]);
  return `${words.slice(0, -1).join(", ")} or ${words.at(-1)}`;
}

/** Names a resource with its kind, such as `agentrelease/NAME`. */
export function qualifiedName(kind: ResourceKind, name: string): string {
  return `${kind.toLowerCase()}/${name}`;
}
