/**
 * `fleetctl device confirm`: one machine has the id of the device again.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { CONFLICT_RETRIES_MAX } from "../../contracts/limits.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import type { Invocation } from "../invocation.ts";
import { resourceName } from "../render/output.ts";
import { type CommandContext, note } from "./command_context.ts";
import { missingText } from "./find_resources.ts";

/**
 * Confirms devices one after the other.
 *
 * @param invocation Which
 * @param context Fleet and terminal
 * @throws {FleetError} `E_CONFLICT` when others got through every time
 */
export async function confirmDeviceCommand(
  { names }: Extract<Invocation, { command: "confirm-device" }>,
  context: CommandContext,
): Promise<ExitCode> {
  let exitCode: ExitCode = EXIT.ok;
  for (const name of new Set(names)) {
    if (await confirm(name, context)) await context.terminal.out(`${resourceName("Device", name)} confirmed\n`);
    else {
      await note(context.terminal, await missingText(context, "Device", name));
      exitCode = EXIT.notFound;
    }
  }
  return exitCode;
}

/** @returns false when there is no such device */
async function confirm(name: string, { fleet }: CommandContext): Promise<boolean> {
  for (let attempt = 0; attempt <= CONFLICT_RETRIES_MAX; attempt++) {
    const device = await fleet.store.get("Device", name);
    if (device === null) return false;
    const confirmedAt = new Date(await fleet.nowMs()).toISOString();
    const { resourceVersion } = device.metadata;
    // A write without an answer may be repeated: it says the same.
    const written = await fleet.store.changeSpec("Device", name, { confirmedAt }, resourceVersion);
    if (written.ok) return true;
  }
  throw new FleetError(
    `Cannot confirm device ${name}: others changed it ${CONFLICT_RETRIES_MAX + 1} times in between`,
    {
      code: "E_CONFLICT",
    },
  );
}
