/**
 * Has one record for each problem that a device can have. `health.ts` detects the problems, and both `fleetctl status`
 * and `fleetctl describe device` take their texts from these records.
 *
 * @module
 */
import { AGENT_PROBLEMS, REPAIR_PROBLEMS } from "./agent_problems.ts";
import { HOST_PROBLEMS } from "./host_problems.ts";
import type { ProblemCode, ProblemRecord } from "./problem_record.ts";
import { RELEASE_PROBLEMS } from "./release_problems.ts";
import { REPORT_PROBLEMS } from "./report_problems.ts";
import { SYSTEM_PROBLEMS } from "./system_problems.ts";

/** The record of each problem, by its code in `fleetctl status`. The type checker rejects a problem without one. */
export const PROBLEM_RECORDS: Readonly<Record<ProblemCode, ProblemRecord>> = {
  ...REPAIR_PROBLEMS,
  ...REPORT_PROBLEMS,
  ...AGENT_PROBLEMS,
  ...RELEASE_PROBLEMS,
  ...SYSTEM_PROBLEMS,
  ...HOST_PROBLEMS,
};
