/**
 * The steps that `exec`, `port-forward` and `volume` share.
 *
 * @module
 */
import type { DeviceEvent } from "../../../contracts/history/device_history.ts";
import type { ExecRequest } from "../../../contracts/support/documents.ts";
import { withDetail } from "../../../fleet/display/format.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { recordSession } from "../../connection/device_sessions.ts";
import { SupportClient } from "../../connection/support_client.ts";
import type { CommandRunner } from "../../runner.ts";

interface SupportTarget {
  readonly deviceId: string;
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
}

type SessionRequest = { readonly exec: ExecRequest } | { readonly port: number };

export interface SupportConnection {
  readonly core: BusCore;
  readonly client: SupportClient;
  /** Records a request in the device's history. Throws if the user has interrupted the command by then. */
  record(event: DeviceEvent): Promise<void>;
}

/** Connects, runs `work`, and then closes the streams that are still open. */
export async function withSupportConnection<T>(
  runner: CommandRunner,
  { deviceId, what }: SupportTarget,
  work: (connection: SupportConnection) => Promise<T>,
): Promise<T> {
  const { signal, terminal } = runner.world;
  let client: SupportClient | undefined;
  try {
    return await runner.runOnServer(async (core, settings) => {
      client = new SupportClient(core, { deviceId, what, timeoutMs: settings.timeoutMs });
      const record = async (event: DeviceEvent) => {
        await recordSession(core, terminal, { deviceId, author: runner.author(settings), event });
        signal.throwIfAborted();
      };
      return await work({ core, client, record });
    });
  } finally {
    // The client is closed out here, because an interrupt abandons the function above.
    await client?.close();
  }
}

/** Connects, checks that the device allows the request, records it in the device's history, and runs `work`. */
export function runSupportSession(
  runner: CommandRunner,
  { request, ...target }: SupportTarget & { readonly request: SessionRequest },
  work: (client: SupportClient) => Promise<void>,
): Promise<void> {
  return withSupportConnection(runner, target, async ({ client, record }) => {
    await client.requireAllowed(request);
    await record(eventOf(request));
    await work(client);
  });
}

function eventOf(request: SessionRequest): DeviceEvent {
  if ("port" in request) return { action: "PortForward", detail: `port ${request.port}` };
  const { container, deployment, user } = request.exec;
  return { action: "Exec", detail: withDetail(`${deployment}/${container}`, user && `as ${user}`) };
}
