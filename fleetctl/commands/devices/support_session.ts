/**
 * The steps that `exec` and `port-forward` share.
 *
 * @module
 */
import type { ExecRequest } from "../../../contracts/support/documents.ts";
import { recordSession } from "../../connection/device_sessions.ts";
import { SupportClient } from "../../connection/support_client.ts";
import type { CommandRunner } from "../../runner.ts";

interface SupportSession {
  readonly deviceId: string;
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
  readonly request: { readonly exec: ExecRequest } | { readonly port: number };
}

/** Connects, checks that the device allows the request, records it in the device's history, and runs `work`. */
export async function runSupportSession(
  runner: CommandRunner,
  { deviceId, request, what }: SupportSession,
  work: (client: SupportClient) => Promise<void>,
): Promise<void> {
  const { signal, terminal } = runner.world;
  let client: SupportClient | undefined;
  try {
    await runner.runOnServer(async (core, settings) => {
      client = new SupportClient(core, { deviceId, what, timeoutMs: settings.timeoutMs });
      await client.requireAllowed(request);
      const target = "exec" in request ? request.exec : request;
      await recordSession(core, terminal, { deviceId, author: runner.author(settings), target });
      signal.throwIfAborted();
      await work(client);
    });
  } finally {
    // The client is closed out here, because an interrupt abandons the function above.
    await client?.close();
  }
}
