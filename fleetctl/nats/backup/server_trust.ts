/**
 * Judges whether the devices of a backup would trust the server that it is restored on.
 *
 * @module
 */
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { ServerMove } from "../../../contracts/devices/server_move.ts";
import { certificateChain } from "../../../lib/bus/admin/server_certificate.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { anchorsOf, isGenerated, lastIssuer } from "../folder/certificates.ts";
import { CA_FILE } from "../folder/control_files.ts";
import type { Folder } from "../folder/folder.ts";
import { serverName } from "../plan.ts";
import { readManifest } from "./backup.ts";
import { savedKeyFile } from "./backup_keys.ts";

/** What a backup says about the CAs that its devices trust. All certificates are PEM. */
export interface SavedTrust {
  /** The CAs with which devices are installed. */
  readonly installed: string;
  /** The chain that the backup's server presented. */
  readonly served: string;
  /** What `fleetctl nats move` had told devices. Undefined if a backup of 0.5.0 may hide a move. */
  readonly move: Pick<ServerMove, "authorities" | "withdraw"> | undefined;
}

export type TrustVerdict = "trusted" | "unknown" | "distrusted";

/** @param chain The certificates that the new server presents */
export async function judgeTrust(chain: string, { installed, move, served }: SavedTrust): Promise<TrustVerdict> {
  const leadsTo = async (authorities: string) => (await anchorsOf(chain, authorities)).length > 0;
  const offered = move?.authorities?.join("") ?? "";
  if (await leadsTo(offered)) return "trusted";
  if (await leadsTo(installed)) {
    // A device never drops the CA through which it reaches its server.
    if (await lastIssuer(chain) === await lastIssuer(served)) return "trusted";
    if (move !== undefined && !(move.withdraw && offered !== "")) return "trusted";
  }
  // Any other certificate than a generated one may lead to a CA that the devices' systems trust.
  return move !== undefined && await isGenerated(chain) ? "distrusted" : "unknown";
}

/** Says why the backup's devices would not, or might not, trust this server. Undefined if they would. */
export async function findTrustProblem(
  core: BusCore,
  backup: Folder,
): Promise<{ readonly isCertain: boolean; readonly text: string } | undefined> {
  const manifest = readManifest(backup);
  if (manifest === null) return undefined;
  const doubt = (why: string) => ({ isCertain: false, text: `cannot tell whether devices trust this server: ${why}` });
  const { bounds, servers } = core.options;
  const chain = await withDeadline(
    bounds.connectTimeoutMs,
    "read the certificate",
    (signal) => Promise.any(servers.map((url) => certificateChain(url, signal))),
  ).catch(() => undefined);
  const [installed, served] = [CA_FILE, `${serverName(0)}/cert.pem`].map((name) => savedKeyFile(backup, name));
  if (!installed || !served) return chain === undefined ? undefined : doubt("the backup has no keys");
  if (chain === undefined) return doubt("it shows no certificate");
  const { buckets, move } = manifest;
  const hasSettings = buckets.some(({ name, state }) => name === BUCKETS.settings && state.last_seq !== 0);
  const verdict = await judgeTrust(chain, { installed, served, move: move ?? (hasSettings ? undefined : {}) });
  if (verdict === "trusted") return undefined;
  if (verdict === "unknown") return doubt("its certificate may be from a CA that they lack");
  return {
    isCertain: true,
    text: "the backup's devices do not trust this server's CA; set the server up from the backup's folder 'keys', " +
      "as 'install.sh --control-plane --restore' does",
  };
}
