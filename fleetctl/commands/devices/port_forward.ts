/**
 * `fleetctl port-forward`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { accepts } from "../../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { tcpPort } from "../../../contracts/support/permissions.ts";
import { onAbort } from "../../../lib/async.ts";
import { relay } from "../../../lib/bus/stream/relay.ts";
import { parseResourceName } from "../../arguments.ts";
import type { SupportClient } from "../../connection/support_client.ts";
import { note, type Terminal } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { runSupportSession } from "./support_session.ts";

const HELP = `
Listens on this machine's 127.0.0.1 until you press Ctrl-C. Root on the device must first
allow the port, with 'install.sh --allow-port PORT'.

Examples:
  fleetctl port-forward device-1 8080     use the same port on both sides
  fleetctl port-forward device-1 2222:22  reach the device's port 22 at 2222
  fleetctl port-forward device-1 :8080    take any free local port`;

interface Ports {
  /** 0 stands for any free port. */
  readonly local: number;
  readonly port: number;
}

export function addPortForward(root: Command, runner: CommandRunner): void {
  root.command("port-forward").description("reach a TCP port of one device from this machine")
    .argument("<device>", "device name", (name) => parseResourceName(root, "Device", name))
    .argument("<[local:]port>", "the port on the device's 127.0.0.1", parsePorts)
    .addHelpText("after", HELP)
    .action(async (deviceId: string, { local, port }: Ports) => {
      const { signal, terminal } = runner.world;
      const what = `forward port ${port} of ${deviceId}`;
      await runSupportSession(runner, { deviceId, what, request: { port } }, async (client) => {
        using listener = listen({ local, port });
        using _ = onAbort(signal, () => listener.close());
        await terminal.out(`Forwarding localhost:${listener.addr.port} to port ${port} of ${deviceId}; Ctrl-C stops\n`);
        for await (const socket of listener) void forward(socket, port, client, terminal);
      }).catch((error) => {
        // An interrupt is the normal way to end this command.
        if (!signal.aborted) throw error;
      });
    });
}

function parsePorts(text: string): Ports {
  const [, first, last] = /^(?:(\d*):)?(\d+)$/.exec(text) ?? [];
  const ports = { local: Number(first ?? last), port: Number(last) };
  if (accepts(tcpPort, ports.port) && (ports.local === 0 || accepts(tcpPort, ports.local))) return ports;
  throw new InvalidArgumentError("Expected ports from 1 to 65535, such as 8080 or 2222:22.");
}

function listen({ local, port }: Ports): Deno.TcpListener {
  try {
    return Deno.listen({ hostname: "127.0.0.1", port: local });
  } catch (cause) {
    const message = `Cannot listen on port ${local}: ${errorText(cause)}; pass :${port} to take any free port`;
    throw new FleetError(message, { code: "E_LISTEN", cause });
  }
}

/** Forwards one connection. Its failure is only reported, because the next connection may work. */
async function forward(accepted: Deno.TcpConn, port: number, client: SupportClient, terminal: Terminal): Promise<void> {
  using socket = accepted;
  try {
    socket.setNoDelay(true);
    await client.withStream({ port }, (stream) => relay(socket, stream));
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, error.message);
  }
}
