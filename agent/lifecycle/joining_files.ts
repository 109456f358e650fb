/**
 * The files that a device writes when it joins a fleet. Their order makes a power cut harmless. The device saves its
 * key before showing it to the server, and saves its assigned id before deleting the join token.
 *
 * @module
 */
import { decodeBytes, type Decoded, type Decoder, integer, object } from "../../contracts/core/codec.ts";
import { detail, deviceId, shortText } from "../../contracts/core/formats.ts";
import { fleetId, receipt } from "../../contracts/membership/joining.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { DeviceKey, newDeviceSeed } from "../../lib/bus/device_key.ts";
import { SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { decodeWrittenText } from "../../lib/config/written_text.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably, syncDirectory } from "../../lib/durable/fsync.ts";
import { splitPath } from "../../lib/durable/path.ts";
import { removeStaleTemps, replaceFile } from "../../lib/durable/replace_file.ts";

const membership = object({ fleetId, deviceId, receipt });
type Membership = Decoded<typeof membership>;

/** The membership data and the key of a device that has joined the fleet. */
export interface Member extends Membership {
  readonly key: DeviceKey;
}

/**
 * How long a device waits before its next login, after the server has refused one. The pause is saved to disk so that
 * it survives restarts: an agent that cannot log in exits every few minutes.
 */
const loginPause = object({ bootId: shortText, problem: detail, lengthMs: integer(0), endMs: integer(0) });
export type LoginPause = Decoded<typeof loginPause>;

/**
 * Reads and writes the device's key, token, membership and login pause. A damaged file counts as missing. A disk error
 * throws `E_FS_*` instead, because treating the key as missing would replace a good key with a new one.
 */
export class JoiningFiles {
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #key: string;
  readonly #token: string;
  readonly #membership: string;
  readonly #pause: string;

  constructor(fs: FileSystem, paths: Pick<ManagedPaths, "agentStateDirectory" | "membership">) {
    const directory = paths.agentStateDirectory;
    this.#fs = fs;
    this.#directory = directory;
    this.#key = `${directory}/device-key`;
    this.#token = `${directory}/join-token`;
    this.#membership = paths.membership;
    this.#pause = `${directory}/login-pause.json`;
  }

  /**
   * Reads the device's key and membership, and writes nothing. Returns null unless the device has joined this fleet.
   */
  async readMember(fleet: string): Promise<Member | null> {
    const [key, joined] = [await this.#readKey(), await this.#readJson(this.#membership, membership)];
    return key === null || joined?.fleetId !== fleet ? null : { ...joined, key };
  }

  /** Returns the device's key once it is durable on disk. Generates a key if there is none. */
  async durableKey(): Promise<DeviceKey> {
    await makeDirectoryDurably(this.#fs, this.#directory, 0o700);
    const key = await this.#readKey();
    // The stored id belongs to the stored key. If the key is gone, the id cannot log in and is removed too.
    if (key === null) await this.#fs.remove(this.#membership);
    // Sync even if the key exists. A previous agent might have been killed between renaming the key file into place and
    // syncing the directory, so a power cut could still lose the key.
    await syncDirectory(this.#fs, this.#directory);
    if (key !== null) return key;
    const seed = newDeviceSeed();
    await this.#write(this.#key, seed);
    return new DeviceKey(seed);
  }

  readToken(): Promise<string | null> {
    return this.#read(this.#token, (bytes) => decodeWrittenText(bytes).trim());
  }

  async removeToken(): Promise<void> {
    if (await this.#fs.stat(this.#token) === null) return;
    // Make the membership file durable before deleting the token, so that a power cut cannot lose both. A previous
    // agent might have been killed between renaming that file into place and syncing the directory.
    await syncDirectory(this.#fs, this.#directory);
    await this.#fs.remove(this.#token);
    await syncDirectory(this.#fs, this.#directory);
  }

  async writeMembership({ fleetId, deviceId, receipt }: Membership): Promise<void> {
    // Delete the saved delay between logins. A device builds up that delay while it is revoked and its logins are
    // refused. Now that it has joined again, it should log in without waiting.
    await this.#fs.remove(this.#pause);
    await this.#write(this.#membership, JSON.stringify({ fleetId, deviceId, receipt }));
  }

  readPause(): Promise<LoginPause | null> {
    return this.#readJson(this.#pause, loginPause);
  }

  writePause(pause: LoginPause): Promise<void> {
    return this.#write(this.#pause, JSON.stringify(pause));
  }

  #readKey(): Promise<DeviceKey | null> {
    return this.#read(this.#key, (bytes) => new DeviceKey(decodeWrittenText(bytes).trim()));
  }

  #readJson<T>(path: string, decoder: Decoder<T>): Promise<T | null> {
    return this.#read(path, (bytes) => decodeBytes(decoder, bytes, SECRET_FILE_MAX_BYTES));
  }

  async #read<T>(path: string, decode: (bytes: Uint8Array) => T): Promise<T | null> {
    const bytes = await this.#fs.readFile(path, SECRET_FILE_MAX_BYTES);
    try {
      return bytes === null ? null : decode(bytes);
    } catch {
      return null;
    }
  }

  async #write(path: string, text: string): Promise<void> {
    await removeStaleTemps(this.#fs, this.#directory, splitPath(path).name);
    await replaceFile(this.#fs, path, new TextEncoder().encode(`${text}\n`), { mode: 0o600 });
  }
}
