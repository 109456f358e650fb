/**
 * Copies the secrets that the control plane delivers through NATS into Podman, and removes them once no workload uses
 * them. Podman stores them, so containers can start without NATS. The device has no other copy. Registry logins are
 * kept only in memory.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { deliveredLogin, deliveredSecret, registryOf } from "../../../contracts/containers/secrets.ts";
import { decodeBytes, type Decoder } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { Logger } from "../../../lib/log.ts";
import type { RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { engineError } from "../../podman/engine_error.ts";
import type { EngineContainer, SecretStore } from "../../podman/port.ts";
import { ownershipOf } from "../container_labels.ts";
import { deliveredVersion } from "../desired/plain_workload.ts";
import type { DesiredState } from "../desired_state.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import { belongsTo, workloadOf } from "../plan/deployment_record.ts";

/**
 * Reads one version of a secret or registry login from the `device-secrets` bucket. Returns null if it is missing.
 *
 * @throws `E_BUS_*`
 */
export type ReadDelivered = (version: string) => Promise<Uint8Array | null>;

interface DeliveredSecretsOptions {
  readonly deviceId: string;
  readonly formerIds?: { readonly ids: readonly string[] } | undefined;
  readonly engine: { readonly secretStore: SecretStore };
  /** Fetches a secret or a registry login from NATS. Absent if the agent runs without NATS. */
  readonly readDelivered?: ReadDelivered;
  readonly desiredState: () => DesiredState;
  readonly log: Logger;
  readonly onProgress: () => void;
}

export class DeliveredSecrets {
  readonly #options: DeliveredSecretsOptions;
  /**
   * The names of the secrets that the agent has stored in Podman, or undefined until they are first listed. The cache
   * avoids asking Podman at every check for unused secrets.
   */
  #stored: Set<string> | undefined;
  /** The fetched registry logins. Each key is the version string by which the desired state refers to the login. */
  readonly #logins = new Map<string, RegistryLogin>();
  #seen: DesiredState["entries"] = new Map();

  constructor(options: DeliveredSecretsOptions) {
    this.#options = options;
  }

  /**
   * Finds changes since the last call that make a failed deployment worth retrying, such as a corrected secret. They
   * count even if the container specs are the same.
   *
   * @returns the IDs of deployments whose secrets, labels or revision changed, and whether a registry login changed
   */
  takeChanges({ entries }: DesiredState): { readonly renewed: string[]; readonly hasNewLogin: boolean } {
    const before = this.#seen;
    this.#seen = entries;
    const findChanged = (member: "logins" | "revision" | "values") =>
      [...entries].filter(([id, entry]) => JSON.stringify(entry[member]) !== JSON.stringify(before.get(id)?.[member]))
        .map(([id]) => id);
    return {
      renewed: [...findChanged("values"), ...findChanged("revision")].filter((id) => before.has(id)),
      hasNewLogin: findChanged("logins").length > 0,
    };
  }

  /**
   * Fetches the container's secrets from NATS and stores them in Podman, unless they are already there.
   *
   * @throws `E_ENGINE_*`
   */
  async provide({ secrets = [] }: WorkloadContainer): Promise<void> {
    const { deviceId, engine, onProgress } = this.#options;
    let stored: Set<string> | undefined;
    for (const { env, name } of secrets) {
      const version = deliveredVersion(name, deviceId);
      if (version === undefined || (stored ??= await this.#list()).has(name)) continue;
      onProgress();
      const value = await this.#fetch(version, name);
      // Reject a NUL byte here, because some container runtimes would print the secret in their own error message.
      if (env !== undefined && value.includes(0)) {
        throw engineError("E_ENGINE_REFUSED", `Cannot set ${env}: the secret has a NUL byte; mount it as a file`);
      }
      // Remember the name before creating the secret, because even a failed request may have created it.
      stored.add(name);
      await engine.secretStore.create(name, value);
    }
  }

  async #fetch(version: string, name: string): Promise<Uint8Array> {
    const missingSecretError = (why: string) =>
      engineError("E_ENGINE_NO_SECRET", `Cannot fetch the secret ${name}: ${why}`);
    const secret = await this.#read(version, deliveredSecret).catch((error) => {
      throw isFleetError(error) ? missingSecretError(errorText(error)) : error;
    });
    if (secret === undefined) {
      throw missingSecretError("the control plane does not have it; set it again with fleetctl secret set");
    }
    return Buffer.from(secret.base64, "base64");
  }

  /**
   * Fetches the delivered login for an image's registry. Returns undefined on failure, since the pull might not need a
   * login.
   */
  async loginFor(image: string): Promise<RegistryLogin | undefined> {
    const { desiredState, log } = this.#options;
    const named = [...desiredState().entries.values()].flatMap(({ logins = {} }) => Object.entries(logins));
    for (const version of this.#logins.keys()) {
      if (!named.some(([, one]) => one === version)) this.#logins.delete(version);
    }
    const [registry, version] = named.find(([host]) => host === registryOf(image)) ?? [];
    if (version === undefined) return undefined;
    try {
      const login = this.#logins.has(version) ? undefined : await this.#read(version, deliveredLogin);
      if (login !== undefined) this.#logins.set(version, { user: login.username, password: login.password });
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.state("login", "cannot fetch a registry login", { registry, error: errorText(error) }, "warn");
    }
    return this.#logins.get(version);
  }

  /**
   * Reads and decodes one version of a secret or registry login from NATS. Returns undefined if it is missing or
   * invalid. The decoder's error is dropped, because it could quote the secret.
   */
  async #read<T>(version: string, decoder: Decoder<T>): Promise<T | undefined> {
    const bytes = await this.#options.readDelivered?.(version);
    try {
      return bytes ? decodeBytes(decoder, bytes, bytes.length) : undefined;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return undefined;
    }
  }

  /**
   * Removes from Podman the secrets that the agent stored and no longer needs. It keeps the secrets of a deployment's
   * desired, current and previous versions, and of a version that is being installed. A failed removal is retried in
   * the next call.
   */
  async prune(desiredState: DesiredState, records: Iterable<DeploymentRecord>, containers: readonly EngineContainer[]) {
    const { deviceId, engine, log } = this.#options;
    if (!desiredState.whole || this.#stored?.size === 0) return;
    const needed = neededSecrets(deviceId, desiredState, [...records], containers);
    if (needed === undefined) return;
    try {
      const stored = this.#stored ?? await this.#list();
      for (const name of stored.difference(needed)) {
        await engine.secretStore.remove(name);
        stored.delete(name);
      }
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.state("secrets", "cannot remove an unused secret", { error: errorText(error) }, "warn");
    }
  }

  async #list(): Promise<Set<string>> {
    const { deviceId, engine, formerIds } = this.#options;
    const ids = [deviceId, ...formerIds?.ids ?? []];
    const names = await engine.secretStore.names();
    return this.#stored = new Set(names.filter((name) => ids.some((id) => deliveredVersion(name, id) !== undefined)));
  }
}

/**
 * Returns the names of the secrets that must stay in Podman.
 *
 * Returns undefined if any container's spec is unknown, for example because `workloads.json` was lost. No secret is
 * safe to remove then: Podman allows removing a secret that is in use, and the container could fail at its next start.
 */
function neededSecrets(
  deviceId: string,
  desiredState: DesiredState,
  records: readonly DeploymentRecord[],
  containers: readonly EngineContainer[],
): Set<string> | undefined {
  const workloads: Workload[] = [
    ...records.flatMap(({ current, previous, switching }) => [current, previous, switching?.next]),
    ...desiredState.entries.values().map(workloadOf),
  ].filter((workload) => workload !== undefined);
  const owners = containers.flatMap((container) => ownershipOf(deviceId, container) ?? []);
  if (!owners.every((owner) => workloads.some((workload) => belongsTo(workload, { owner })))) return undefined;
  const secrets = workloads.flatMap(({ containers }) => containers).flatMap(({ secrets = [] }) => secrets);
  return new Set(secrets.map(({ name }) => name));
}
