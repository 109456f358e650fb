/**
 * The labels that mark a container as the agent's and record what it was created from.
 *
 * The agent owns a container only if the labels are complete, name this device, and match the container's name. The
 * name matters because an image made with `podman commit` passes the labels on to other containers.
 *
 * A label such as `spec-v1` holds a digest (hash) of the container's spec, where `v1` is the algorithm's version. An
 * agent writes one such label for each algorithm that it knows. It compares specs with the newest algorithm that both
 * it and the container have. So upgrading or rolling back the agent does not recreate containers.
 *
 * @module
 */
import type { Decoder } from "../../contracts/core/codec.ts";
import { containerContent } from "../../contracts/containers/container_content.ts";
import { defined } from "../../contracts/core/defined.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { resourceName, uuid } from "../../contracts/core/formats.ts";
import {
  containerName,
  OWN_LABEL_PREFIX,
  type RestartPolicy,
  type WorkloadContainer,
} from "../../contracts/containers/podman_workload.ts";
import type { ContainerNetwork, ContainerSpec, EngineContainer } from "../podman/port.ts";

export const LABELS = {
  device: `${OWN_LABEL_PREFIX}device-id`,
  deploymentId: `${OWN_LABEL_PREFIX}deployment-id`,
  deployment: `${OWN_LABEL_PREFIX}deployment`,
  container: `${OWN_LABEL_PREFIX}container`,
  generation: `${OWN_LABEL_PREFIX}generation`,
} as const;

/**
 * The label that lists a container's dependencies, separated by commas. The agent and `stop-containers.sh` read it to
 * stop containers in the right order. Its value is never empty, because the script would take that for a missing label.
 */
const DEPENDS_ON_LABEL = `${OWN_LABEL_PREFIX}depends-on`;

/** The labels that hold the {@link Identity} with which a container was created. */
const HOSTNAME_LABEL = `${OWN_LABEL_PREFIX}default-hostname`;
const ADDRESS_LABEL = `${OWN_LABEL_PREFIX}address`;

/** What a container passes on to its replacement, besides its volumes. It is no part of the spec's digest. */
export interface Identity {
  /** The host name, unless the spec sets one. */
  readonly hostname: string;
  /** The address on the deployment's network. */
  readonly address?: string | undefined;
}

/** The prefix of the labels that hold a hash of the container's spec. The algorithm's version follows: `spec-v1`. */
const SPEC_LABEL_PREFIX = `${OWN_LABEL_PREFIX}spec-`;

export interface Ownership {
  readonly deviceId: string;
  readonly deploymentId: string;
  readonly deployment: string;
  readonly container: string;
  /** The deployment's `metadata.generation` at the time this container was created. */
  readonly generation: number;
  /** Hashes of the spec from which the container was created, keyed by the algorithm's version, such as `v1`. */
  readonly specs: Readonly<Record<string, string>>;
}

export function podmanName({ container, deployment }: Pick<Ownership, "container" | "deployment">): string {
  return `${deployment}.${container}`;
}

/**
 * The name that a new container has until it replaces the old one. The `_next` suffix cannot clash with another name,
 * because deployment and container names contain no underscores.
 */
export function successorName(owner: Pick<Ownership, "container" | "deployment">): string {
  return `${podmanName(owner)}_next`;
}

/**
 * Fake spec digests for throwaway containers. No real spec has such a digest, so an agent that has no use for the
 * container removes it.
 */
const THROWAWAY = {
  /** The container only tests that Podman can create it. */
  rehearsal: "rehearsal",
  /** The container runs a finished job once more. */
  rerun: "rerun",
} as const;

function withDigest(owner: Ownership, digest: string): Ownership {
  return { ...owner, specs: Object.fromEntries(Object.keys(owner.specs).map((version) => [version, digest])) };
}

export function rehearsalOf(owner: Ownership): Ownership {
  return withDigest(owner, THROWAWAY.rehearsal);
}

export function isRehearsal({ specs }: Ownership): boolean {
  return Object.values(specs).includes(THROWAWAY.rehearsal);
}

export function rerunOf(owner: Ownership): Ownership {
  return withDigest(owner, THROWAWAY.rerun);
}

export function isRerun({ specs }: Ownership): boolean {
  return Object.values(specs).includes(THROWAWAY.rerun);
}

export function labelsOf(owner: Ownership): Record<string, string> {
  return {
    [LABELS.device]: owner.deviceId,
    [LABELS.deploymentId]: owner.deploymentId,
    [LABELS.deployment]: owner.deployment,
    [LABELS.container]: owner.container,
    [LABELS.generation]: String(owner.generation),
    ...Object.fromEntries(
      Object.entries(owner.specs).map(([version, digest]) => [SPEC_LABEL_PREFIX + version, digest]),
    ),
  };
}

/** Reads a container's labels; null if it does not belong to this device's agent. */
export function ownershipOf(
  deviceId: string,
  found: { readonly name: string; readonly labels: Readonly<Record<string, string>> },
): Ownership | null {
  const read = (label: string, decoder: Decoder<string>) =>
    Object.hasOwn(found.labels, label) ? decoder(found.labels[label], label) : "";
  try {
    const owner = {
      deviceId: Object.hasOwn(found.labels, LABELS.device) ? found.labels[LABELS.device] ?? "" : "",
      deploymentId: read(LABELS.deploymentId, uuid),
      deployment: read(LABELS.deployment, resourceName),
      container: read(LABELS.container, containerName),
      generation: Number(found.labels[LABELS.generation] ?? 0),
      specs: Object.fromEntries(
        Object.entries(found.labels).filter(([label]) => label.startsWith(SPEC_LABEL_PREFIX))
          .map(([label, digest]) => [label.slice(SPEC_LABEL_PREFIX.length), digest]),
      ),
    };
    if (owner.deviceId !== deviceId || Object.values(owner).includes("")) return null;
    return [podmanName(owner), successorName(owner)].includes(found.name) ? owner : null;
  } catch (error) {
    if (isFleetError(error, "E_DECODE")) return null;
    throw error;
  }
}

/** Version 1 of the content digest. It must never change: add a new version instead. */
function digestV1(container: WorkloadContainer): string {
  return canonicalDigest(containerContent(container));
}

/** Caches each container spec's digests, which the agent needs several times whenever it checks its containers. */
const DIGESTS = new WeakMap<WorkloadContainer, Readonly<Record<string, string>>>();

/** Hashes a container's spec with each known version of the algorithm, oldest first. Returns `{ v1: "…" }`. */
export function specDigests(container: WorkloadContainer): Readonly<Record<string, string>> {
  const digests = DIGESTS.get(container) ?? { v1: digestV1(container) };
  DIGESTS.set(container, digests);
  return digests;
}

/** Whether an existing container matches the desired digests. */
export function matchesSpec(owner: Ownership, digests: Readonly<Record<string, string>>, generation: number): boolean {
  const shared = Object.keys(digests).filter((version) => Object.hasOwn(owner.specs, version)).at(-1);
  // Another agent version hashed this container's spec with algorithms that this agent lacks. Compare the deployment's
  // generation number instead.
  if (shared === undefined) return owner.generation === generation;
  return owner.specs[shared] === digests[shared];
}

/** Reads the identity with which a container was created. Older agents set none, so Podman named it after its ID. */
export function labelledIdentity({ id, labels }: EngineContainer): Identity {
  return defined({ hostname: labels[HOSTNAME_LABEL] ?? id.slice(0, 12), address: labels[ADDRESS_LABEL] });
}

/** Whether `client` was created with `server` in its `dependsOn`. */
export function isDependantOf(
  { labels: server }: Pick<EngineContainer, "labels">,
  { labels: client }: Pick<EngineContainer, "labels">,
): boolean {
  if (server[LABELS.deploymentId] !== client[LABELS.deploymentId]) return false;
  return client[DEPENDS_ON_LABEL]?.split(",").includes(server[LABELS.container] ?? "") ?? false;
}

export function containerSpec(
  container: WorkloadContainer,
  owner: Ownership,
  name: string,
  identity?: Identity,
): ContainerSpec {
  const dependencies = container.dependsOn?.map(({ name }) => name).join(",") || "-";
  const identityLabels = defined({ [HOSTNAME_LABEL]: identity?.hostname, [ADDRESS_LABEL]: identity?.address });
  return {
    ...containerContent(container),
    name,
    labels: { ...container.labels, ...labelsOf(owner), ...identityLabels, [DEPENDS_ON_LABEL]: dependencies },
    restartPolicy: enginePolicyOf(container),
    ...identity && { defaultHostname: identity.hostname },
    ...container.sharedNetwork && { network: networkOf(container, owner, identity) },
  };
}

/**
 * The restart policy that Podman gets. A container with dependencies gets `unless-stopped` instead of `always`. The
 * only difference is that `fleet-containers-start.service` leaves such a container alone. The agent then starts it
 * after its dependencies.
 */
export function enginePolicyOf({ dependsOn = [], restartPolicy = "always" }: WorkloadContainer): RestartPolicy {
  return restartPolicy === "always" && dependsOn.length > 0 ? "unless-stopped" : restartPolicy;
}

/**
 * The deployment's shared network, with the container's DNS names on it. The names resolve whenever the container runs,
 * whatever its name in Podman.
 */
export function networkOf(container: WorkloadContainer, owner: Ownership, identity?: Identity): ContainerNetwork {
  const { deployment, deploymentId, deviceId } = owner;
  return {
    name: networkName(owner),
    labels: { [LABELS.device]: deviceId, [LABELS.deploymentId]: deploymentId, [LABELS.deployment]: deployment },
    names: dnsNamesOf(container, identity),
    ...defined({ address: identity?.address }),
  };
}

/** The names under which a container is found on its deployment's shared network. */
export function dnsNamesOf(container: WorkloadContainer, identity?: Identity): string[] {
  const { aliases = [], hostname = identity?.hostname, name } = container;
  return [...new Set([name, hostname ?? name, ...aliases].map((one) => one.toLowerCase()))];
}

export function networkName({ deploymentId }: Ownership): string {
  return `fleet-${deploymentId}`;
}
