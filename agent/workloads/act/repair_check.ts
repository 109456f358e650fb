/**
 * Checks that a damaged image can be repaired, before the agent removes any container for the repair.
 *
 * Podman deletes a damaged layer only when no container uses it. The agent must therefore replace all those containers
 * together, and must be able to download each of their images again.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import { engineError } from "../../podman/engine_error.ts";
import type { ContainerEngine } from "../../podman/port.ts";
import type { ImagePuller } from "../images/image_puller.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

/**
 * Whether every container that shares the image's damaged layer can be repaired now.
 *
 * @param key Identifies the container to repair. The caller has already checked that its registry is reachable
 * @returns false while the registry of another affected container is still being checked
 * @throws `E_ENGINE_*` if the repair cannot succeed now
 */
export async function canRepair(
  key: string,
  imageId: string,
  slots: readonly SlotPlan[],
  engine: Pick<ContainerEngine, "imageStore" | "list">,
  puller: ImagePuller,
): Promise<boolean> {
  const probes = new Map<string, string>();
  const refuse = (why: string) => {
    // Forget the results of the pulls, so that the next repair attempt checks again that each registry is reachable.
    for (const one of [key, ...probes.keys()]) puller.forget(one);
    return engineError("E_ENGINE_NO_IMAGE", `Cannot repair a damaged image: ${why}`);
  };
  const images = await engine.imageStore.imagesSharingDamage(imageId);
  for (const container of (await engine.list({})).filter((one) => images.includes(one.imageId))) {
    const slot = slots.find(({ steps }) => steps.some((step) => step.kind === "remove" && step.id === container.id));
    if (slot?.key === key) continue;
    const pull = slot?.steps.find((step) => step.kind === "pull");
    if (slot === undefined || pull?.policy !== "probe") {
      throw refuse(`the container ${container.name} holds the same damaged layer`);
    }
    probes.set(slot.key, pull.image);
  }
  for (const [other, image] of probes) {
    const state = puller.state(other, image);
    if (state?.kind === "failed") throw refuse(errorText(state.error));
    if (state === undefined) puller.want(other, image);
  }
  return [...probes].every(([other, image]) => puller.state(other, image)?.kind === "done");
}
