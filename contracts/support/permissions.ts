/**
 * What root on a device allows `fleetctl exec`, `port-forward` and `volume` to do.
 *
 * @module
 */
import { type Decoded, type Decoder, flag, integer, list, object, optional } from "../core/codec.ts";
import { detail } from "../core/formats.ts";

export const tcpPort: Decoder<number> = integer(1, 65_535);
export const allowedPorts: Decoder<number[]> = list(tcpPort, 32);

export const supportPermissions = object({
  exec: flag,
  ports: allowedPorts,
  problem: optional(detail),
});

export type SupportPermissions = Decoded<typeof supportPermissions>;

/** Says why the permissions forbid a request, and what to do about it. Returns null if they allow it. */
export function supportRefusal(
  allowed: SupportPermissions,
  { exec, port, volumes }: { readonly exec?: unknown; readonly port?: number; readonly volumes?: unknown },
): string | null {
  if (allowed.problem !== undefined) return `root on the device must correct ${allowed.problem}`;
  const advice = "the device does not allow it; use a settings package or, as root on the device, run: install.sh";
  // A command in a container can read and overwrite its volumes, so one grant covers both.
  if ((exec ?? volumes) !== undefined && !allowed.exec) return `${advice} --allow-exec`;
  if (port !== undefined && !allowed.ports.includes(port)) return `${advice} --allow-port ${port}`;
  return null;
}
