/**
 * Makes a container, unless it would show its program what no container may have.
 *
 * @module
 */
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import { exposureText } from "../../contracts/workload_rules.ts";
import type { Ownership } from "./container_labels.ts";
import { containerSpec } from "./container_spec.ts";
import type { ExposedBinds } from "../podman/exposed_binds.ts";
import type { ContainerEngine } from "../podman/port.ts";
import { during, StepFailure } from "./step_failure.ts";

/** What a container is made with. */
export interface CreateOptions {
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
}

/**
 * Makes a container and does not start it.
 *
 * @param owner Whose it is
 * @param wanted What it is made from
 * @param name Podman's name of it
 * @returns its id
 * @throws {StepFailure}
 */
export async function createContainer(
  owner: Ownership,
  wanted: WorkloadContainer,
  name: string,
  { engine, exposedBinds }: CreateOptions,
): Promise<string> {
  for (const { source, type } of wanted.volumes ?? []) {
    const exposed = type === "bind" ? await exposedBinds(source) : undefined;
    if (exposed !== undefined) throw new StepFailure("InvalidWorkload", `volume ${exposureText(source, exposed)}`);
  }
  return await during("create", () => engine.create(containerSpec(wanted, owner, name)));
}
