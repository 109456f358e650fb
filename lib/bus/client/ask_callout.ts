/**
 * Asks the auth callout whether a device's key is admitted, on a connection of its own.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { askerId, type JoinAnswer, readAnswer } from "../../../contracts/membership/joining.ts";
import { USER_INFO_SUBJECT } from "../../../contracts/subjects.ts";
import { BusConnectError } from "../bus_error.ts";
import { connectBus } from "./connect.ts";
import type { BusOptions, KeyAuth } from "../nats_settings.ts";

/**
 * Logs in with a device's key, and returns the auth callout's answer.
 *
 * @throws {FleetError} `E_BUS_AUTH` if the callout does not know the credential, or does not run; `E_BUS_*`
 */
export async function askCallout(
  options: BusOptions & { readonly auth: KeyAuth },
  signal?: AbortSignal,
): Promise<JoinAnswer> {
  const bus = await connectBus({ ...options, deviceId: askerId(options.auth.key.publicKey) }, signal).catch((cause) => {
    if (!isFleetError(cause, "E_BUS_AUTH")) throw cause;
    const problem = "the server does not know this token or key, or runs no callout that admits keys";
    throw new BusConnectError("nats", `Cannot log in to NATS: ${problem}`, { code: "E_BUS_AUTH", cause });
  });
  try {
    return readAnswer(await bus.core.apiCall(USER_INFO_SUBJECT, null, "read the callout's answer"));
  } finally {
    await bus.close();
  }
}
