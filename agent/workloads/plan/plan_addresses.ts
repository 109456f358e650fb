/**
 * Chooses the addresses of containers on their deployment's network. Has no side effects.
 *
 * @module
 */
import type { EngineContainer } from "../../podman/port.ts";
import { matchesSpec, specDigests } from "../container_labels.ts";
import { runOf } from "./deployment_record.ts";
import type { SlotPlan } from "./plan_slots.ts";

function numberOf(address: string): number {
  return address.split(".").reduce((sum, part) => sum * 256 + Number(part), 0);
}

function addressOf(number: number): string {
  return [24, 16, 8, 0].map((shift) => number >>> shift & 255).join(".");
}

/**
 * Returns `preferred` if it is free and in the subnet, or else the highest free address, if any. Podman hands out
 * dynamic addresses from the bottom, so a container of an older agent does not get a high one at boot.
 *
 * @param subnet Such as `10.89.0.0/24`
 */
export function chooseAddress(subnet: string, taken: readonly string[], preferred?: string): string | undefined {
  const [base = "", prefixLength] = subnet.split("/");
  // The first two addresses belong to the network and its gateway, and the last is for broadcasts.
  const lowest = numberOf(base) + 2;
  const highest = numberOf(base) + 2 ** (32 - Number(prefixLength)) - 2;
  const isFree = (number: number) => number >= lowest && number <= highest && !taken.includes(addressOf(number));
  if (preferred !== undefined && isFree(numberOf(preferred))) return preferred;
  for (let number = highest; number >= lowest; number--) if (isFree(number)) return addressOf(number);
  return undefined;
}

/** Names a run. The restart count tells apart two runs that began in the same second. */
export function exactRunOf(container: EngineContainer): string {
  return `${runOf(container)}+${container.restarts ?? 0}`;
}

/** Whether a container belongs on its deployment's network. False if its spec was not recorded and is only a guess. */
export function sharesNetwork({ owner, wanted }: Pick<SlotPlan, "owner" | "wanted">): boolean {
  return wanted?.sharedNetwork === true && matchesSpec(owner, specDigests(wanted), owner.generation);
}
