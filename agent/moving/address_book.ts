/**
 * Stores the server addresses and CAs that this device has adopted from `fleetctl nats move`, in `servers.json`. The
 * agent never adds them to `agent.json`, because an older agent must still be able to start with that file after a
 * rollback.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes, type Decoded, flag, integer, list, object, optional } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { sha256Hex } from "../../contracts/core/formats.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import {
  ADOPTED_AUTHORITIES_MAX,
  authorityDigest,
  certificate,
  type ServerMove,
  type ServerTrust,
} from "../../contracts/devices/server_move.ts";
import { type Endpoints, NATS_SERVERS_MAX, type NatsSettings } from "../../lib/bus/nats_settings.ts";
import { serverUrl } from "../../contracts/devices/server_url.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import { CA_BUNDLE_MAX_BYTES } from "../../lib/http/trusted_authorities.ts";
import type { Logger } from "../../lib/log.ts";

const FILE_MAX_BYTES = 128 * 1_024;

/** The server addresses and CAs that the device has adopted. Both lists are ordered newest first. */
const adoptedShape = object({
  generation: integer(0),
  servers: list(serverUrl, NATS_SERVERS_MAX),
  authorities: list(certificate, ADOPTED_AUTHORITIES_MAX),
  /** Whether the device still uses the addresses under `nats.servers` in `agent.json`. */
  keepsServers: flag,
  /** Whether `nats.caFile` is still trusted. */
  keepsCaFile: flag,
});
type Adopted = Decoded<typeof adoptedShape>;

const bookFile = object({
  /**
   * A copy of `nats.servers` from `agent.json`, taken when this file was saved. If an administrator later edits that
   * setting, the agent follows the edit and ignores this file.
   */
  configured: list(serverUrl, NATS_SERVERS_MAX),
  /**
   * The SHA-256 digest of the contents of `nats.caFile` when this record was saved. A different digest at startup means
   * that an administrator has replaced the CA file. The agent then trusts the new file, even if a server move had
   * withdrawn the old one.
   */
  caSha256: optional(sha256Hex),
  adopted: adoptedShape,
});

export const NOTHING_ADOPTED: Adopted = {
  generation: 0,
  servers: [],
  authorities: [],
  keepsServers: true,
  keepsCaFile: true,
};

/**
 * Returns the server addresses and CAs that a device uses after a `fleetctl nats move`. The move's addresses and CAs
 * are added to the existing ones. If the move has `withdraw` set, they replace the existing ones instead. If the move
 * lists no CAs, the device keeps trusting the same CAs.
 */
export function afterMove(
  before: Adopted,
  { authorities, generation, servers, withdraw = false }: ServerMove,
): Adopted {
  const merge = (added: string[] | undefined, earlier: string[], max: number) =>
    withdraw && added !== undefined ? added : distinct([...added ?? [], ...earlier], max);
  return {
    generation,
    servers: merge(servers, before.servers, NATS_SERVERS_MAX),
    authorities: merge(authorities, before.authorities, ADOPTED_AUTHORITIES_MAX),
    keepsServers: before.keepsServers && !(withdraw && servers !== undefined),
    keepsCaFile: before.keepsCaFile && !(withdraw && authorities !== undefined),
  };
}

export function endpointsOf({ caFile, servers }: NatsSettings, adopted: Adopted): Endpoints {
  return {
    servers: distinct([...adopted.servers, ...adopted.keepsServers ? servers : []], NATS_SERVERS_MAX),
    caFile: adopted.keepsCaFile ? caFile : undefined,
    authorities: adopted.authorities,
  };
}

function distinct(items: readonly string[], max: number): string[] {
  return [...new Set(items)].slice(0, max);
}

export class AddressBook {
  readonly #fs: FileSystem;
  readonly #path: string;
  readonly nats: NatsSettings;
  #adopted = NOTHING_ADOPTED;

  private constructor(fs: FileSystem, path: string, nats: NatsSettings) {
    this.#fs = fs;
    this.#path = path;
    this.nats = nats;
  }

  /** Loads the address book. If the file cannot be read, the agent still starts, with the configured addresses. */
  static async open(fs: FileSystem, directory: string, nats: NatsSettings, log: Logger): Promise<AddressBook> {
    const book = new AddressBook(fs, `${directory}/servers.json`, nats);
    try {
      const bytes = await fs.readFile(book.#path, FILE_MAX_BYTES);
      const stored = bytes && decodeBytes(bookFile, bytes, FILE_MAX_BYTES);
      if (stored?.configured.join() !== nats.servers.join()) return book;
      const { adopted } = stored;
      book.#adopted = adopted;
      const caSha256 = await book.#caSha256();
      if (caSha256 !== undefined && caSha256 !== stored.caSha256) book.#adopted = { ...adopted, keepsCaFile: true };
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("cannot read the adopted server addresses", { path: book.#path, error: errorText(error) });
    }
    return book;
  }

  get adopted(): Adopted {
    return this.#adopted;
  }

  /** The CAs that the device trusts. Undefined until the device has adopted a server move. */
  get trust(): ServerTrust | undefined {
    const { authorities, generation, keepsCaFile } = this.#adopted;
    return generation === 0 ? undefined : { caFile: keepsCaFile, authorities: authorities.map(authorityDigest) };
  }

  get endpoints(): Endpoints {
    return endpointsOf(this.nats, this.#adopted);
  }

  /**
   * Durably stores the server addresses and CAs that the device got from `fleetctl nats move`.
   *
   * @throws {FleetError} `E_FS_*`, `E_FSYNC`. This object then keeps its previous addresses and CAs
   */
  async save(adopted: Adopted): Promise<void> {
    const stored = defined({ configured: this.nats.servers, caSha256: await this.#caSha256(), adopted });
    const text = `${canonicalJson(stored)}\n`;
    await replaceFile(this.#fs, this.#path, new TextEncoder().encode(text), { mode: 0o640 });
    this.#adopted = adopted;
  }

  async #caSha256(): Promise<string | undefined> {
    const { caFile } = this.nats;
    return caFile && (await digestFile(this.#fs, caFile, { maxBytes: CA_BUNDLE_MAX_BYTES }))?.sha256;
  }
}
