/**
 * The error with which work fails.
 *
 * @module
 */
import { assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";

/** Asserts that work fails with a {@link FleetError}, and returns it. */
export async function errorOf(work: () => Promise<unknown>): Promise<FleetError> {
  return await assertRejects(work, FleetError);
}

/** The code of {@link errorOf}. */
export async function codeOf(work: () => Promise<unknown>): Promise<string> {
  return (await errorOf(work)).code;
}
