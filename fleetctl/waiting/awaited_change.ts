/**
 * Binds a wait to one change. Otherwise a wait would succeed once somebody had undone a failing change, and a pipeline
 * would promote that change to its next stage.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { contentText, isSameVersion } from "../../fleet/history/content.ts";
import { readVisibleDevices } from "../../fleet/kinds/awaited_resume.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { grantedGroups, isPlacedOn, isSamePlacement } from "../../fleet/resources/placement.ts";
import { type KnownSecret, secretText } from "../../fleet/secrets/catalog.ts";
import { namedBy } from "../../fleet/secrets/device_values.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import type { Resource } from "./goals.ts";
import { catalogIn, type Look } from "./stale_status.ts";

/** Each method says how the change has been lost, or returns undefined while the resource still has it. */
export interface AwaitedChange {
  /** Judges by the resource alone, so it is called at each event. */
  whyReplaced(resource: Resource): string | undefined;
  /** Reads the secrets, so it is called only when the wait is about to succeed. */
  whySecretLost?(resource: FleetDeployment): Promise<string | undefined>;
}

/**
 * The change that a spec brings: its version and its targets. The fields that only steer the rollout, such as a pause, a
 * retry or the soak, are no part of it.
 */
export function specChange({ metadata }: Resource, given: ManifestInput["spec"]): AwaitedChange {
  return {
    whyReplaced({ metadata: present, spec }) {
      if (resourceIdentity(present).uid !== resourceIdentity(metadata).uid) return "it was deleted and created again";
      if (!("artifacts" in given || "podmanV0" in given) || !("artifacts" in spec || "podmanV0" in spec)) return;
      if (!isSameVersion(given, spec)) return `${contentText(given)} was undone or replaced`;
      return isSamePlacement(given, spec) ? undefined : "its groups or selector were changed";
    },
  };
}

/** The change that a resource has now. For a deployment, that includes the present values of its secrets. */
export async function presentChange(resource: Resource, look: Look): Promise<AwaitedChange> {
  const { fleet } = look;
  const change = specChange(resource, resource.spec);
  const names = resource.kind === "FleetDeployment" ? namedBy(resource.spec.podmanV0).secrets : [];
  const before = names.length === 0 ? undefined : await catalogIn(look);
  if (before === undefined) return change;
  return {
    ...change,
    // A newer value does not end the wait, because a secret may well be rotated during a rollout of several days.
    async whySecretLost(deployment) {
      const undone = (await fleet.secrets.list()).filter((secret) =>
        secret.type === "secret" && names.includes(secret.name) && hasUndone(secret, before.find(secret))
      );
      const devices = undone.length === 0 ? [] : await readVisibleDevices(fleet);
      const targets = devices.filter((device) => isPlacedOn(deployment, device));
      const used = undone.find(({ device, group = "" }) =>
        deployment.spec.allowedGroups.includes(group) ||
        targets.some((target) => target.metadata.name === device || grantedGroups(target).includes(group))
      );
      return used && `the ${secretText(used)} was undone`;
    },
  };
}

/** Whether an undo has discarded the value that was the latest `before`. */
function hasUndone({ undone, versions }: KnownSecret, before: KnownSecret | undefined): boolean {
  const latest = before?.versions[0]?.version;
  if (latest === undefined || versions.some(({ version }) => version === latest)) return false;
  return undone === latest || versions.length > 0;
}

/** The change of a secret to the latest value of `given`, or its removal if it has no value. */
export function secretChange(given: KnownSecret, fleet: FleetAccess): AwaitedChange {
  return {
    whyReplaced: (resource) =>
      resource.kind === "FleetDeployment" && !namedBy(resource.spec.podmanV0).secrets.includes(given.name)
        ? `it no longer uses the secret ${given.name}`
        : undefined,
    async whySecretLost() {
      const { secret } = await fleet.secrets.open(given);
      const isKept = secret.versions[0]?.version === given.versions[0]?.version;
      return isKept ? undefined : `the ${secretText(given)} was undone or replaced`;
    },
  };
}
