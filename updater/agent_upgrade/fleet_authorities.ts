/**
 * The CAs of the fleet that this device has joined. The updater trusts them for downloads, so that a host can serve
 * agents with the control plane's certificate.
 *
 * @module
 */
import { object } from "../../contracts/core/codec.ts";
import { absolutePath } from "../../contracts/core/formats.ts";
import { decodeWrittenText, parseWrittenJson } from "../../lib/config/written_text.ts";
import { readTrustedAuthorities } from "../../lib/http/trusted_authorities.ts";

const joinedAgent = object({ join: object({}), nats: object({ caFile: absolutePath }) });

/**
 * Reads the CAs that root has configured for the agent's connection to NATS. There are none if the device has another
 * kind of login, or if its fleet has a public certificate.
 */
export function readFleetAuthorities(agentConfigPath: string): string[] {
  try {
    const { value } = parseWrittenJson(decodeWrittenText(Deno.readFileSync(agentConfigPath)));
    return readTrustedAuthorities(joinedAgent(value, "").nats.caFile, []);
  } catch {
    // A damaged agent configuration or CA file must not block downloads from hosts that need no fleet CA. The agent
    // reads the same files, and reports the damage.
    return [];
  }
}
