/**
 * Keeps a warning in a device's status after its updater finds the agent's binary corrupted. The agent is reinstalled
 * within moments, which overwrites the updater's report. The warning stays because the disk is probably wearing out.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { conditionOf } from "../resources/conditions.ts";
import type { UpgradeReport } from "./device_status.ts";

/** How long a device's status warns of a corrupted agent binary, in ms: long enough to outlast a weekend. */
export const DAMAGE_SHOWN_MS = 3 * 24 * 3_600_000;

export interface Damage {
  readonly message: string;
  /** When the warning about the corrupted agent binary ends, by the NATS server's clock. */
  readonly shownUntilMs: number;
}

interface DamageFacts {
  readonly nowMs: number;
  readonly device: Pick<Device, "status">;
  readonly upgrade: Pick<UpgradeReport, "error" | "reason" | "receivedAtMs"> | null;
}

/** Returns the warning about a corrupted agent binary. Undefined if there is none, or if it has expired. */
export function recentDamage(facts: DamageFacts): Damage | undefined {
  const damage = reportedDamage(facts) ?? rememberedDamage(facts);
  return damage !== undefined && facts.nowMs < damage.shownUntilMs ? damage : undefined;
}

function reportedDamage({ upgrade }: DamageFacts): Damage | undefined {
  if (upgrade?.reason !== "AgentDamaged") return undefined;
  const message = upgrade.error ?? "the agent's file was damaged";
  return { message, shownUntilMs: upgrade.receivedAtMs + DAMAGE_SHOWN_MS };
}

function rememberedDamage({ device }: DamageFacts): Damage | undefined {
  const known = conditionOf(device, "AgentDamaged");
  return known && { message: known.message, shownUntilMs: Date.parse(known.lastTransitionTime) + DAMAGE_SHOWN_MS };
}
