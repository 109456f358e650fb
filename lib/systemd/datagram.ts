/**
 * The Unix datagram socket that carries notifications. It is apart from the protocol, whose declarations the library
 * ships to programs that lack Deno's types.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { FleetError } from "../../contracts/core/errors.ts";

/**
 * Opens a datagram socket. Needs `--unstable-net` (or `"unstable": ["net"]`), and `--allow-net=unix:PATH` with
 * `--allow-read` and `--allow-write` of the path.
 *
 * @param path Where it receives; left out, it can only send
 * @throws {FleetError} `E_NOTIFY_UNSUPPORTED` when the runtime lacks the call, `E_NOTIFY_SOCKET` when it fails
 */
export function openDatagram(path?: string): Deno.DatagramConn {
  if (typeof Deno.listenDatagram !== "function") {
    throw new FleetError("Cannot notify the supervisor: the runtime was started without --unstable-net", {
      code: "E_NOTIFY_UNSUPPORTED",
      failureClass: "environment",
    });
  }
  try {
    // Without a path the socket stays unbound, which the runtime supports but its types do not.
    const options = defined({ transport: "unixpacket", path });
    return Deno.listenDatagram(options as Deno.UnixListenOptions & { transport: "unixpacket" });
  } catch (error) {
    throw new FleetError("Cannot open a notification socket", {
      code: "E_NOTIFY_SOCKET",
      retry: "transient",
      failureClass: "environment",
      cause: error,
    });
  }
}
