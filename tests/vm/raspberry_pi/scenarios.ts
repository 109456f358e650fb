import type { Scenario } from "../../lab/scenario.ts";

export const BOOT_SCENARIOS: readonly Scenario[] = [];
