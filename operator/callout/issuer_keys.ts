/**
 * Caches the public keys that verify devices' login tokens. The keys stay in use for as long as the token issuer is
 * unreachable. The `jose` library's own cache is unsuitable: it would lock devices out ten minutes into an issuer
 * outage, and for 30 s after a key rotation.
 *
 * @module
 */
import { createLocalJWKSet, type JSONWebKeySet, type JWTVerifyGetKey } from "jose";
import { dirname } from "node:path";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { TokenSettings } from "../../fleet/logins/callout_settings.ts";
import { pause, WakeUp } from "../../lib/async.ts";
import { MODE_WORLD_WRITABLE, readGuardedFile } from "../../lib/config/read_config.ts";
import { decodeWrittenText, parseWrittenJson } from "../../lib/config/written_text.ts";
import type { Clock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { discoverEndpoint, ISSUER_RESPONSE_MAX_BYTES, readIssuerDocument } from "../../lib/identity/issuer.ts";
import type { Logger } from "../../lib/log.ts";

export interface KeySet {
  readonly find: JWTVerifyGetKey;
  readonly keys: JSONWebKeySet["keys"];
  readonly ids: readonly (string | undefined)[];
}

/**
 * Parses the issuer's keys.
 *
 * @throws {Error} unless the document is a JSON Web Key Set with at least one key
 */
export function parseKeySet(document: unknown): KeySet {
  const find = createLocalJWKSet(document as JSONWebKeySet);
  const { keys } = document as JSONWebKeySet;
  if (keys.length === 0) throw new Error("the key set is empty");
  return { find, keys, ids: keys.map(({ kid }) => kid) };
}

export async function fetchKeySet(settings: TokenSettings, signal: AbortSignal): Promise<KeySet> {
  const url = settings.jwksUrl ?? await discoverEndpoint("jwks_uri", "tokens", settings, signal);
  return await readIssuerDocument({ url, caFile: settings.caFile }, parseKeySet, signal);
}

interface IssuerKeysOptions {
  readonly fetch: (signal: AbortSignal) => Promise<KeySet>;
  /** The keys to use until the first fetch succeeds. */
  readonly initial: KeySet | null;
  /** Saves the public keys when they change, so that they are available after a restart. */
  readonly save: (keys: KeySet) => Promise<void>;
  readonly bounds: { readonly keysGapMs: number; readonly keysRefreshMs: number };
  readonly clock: Clock;
  readonly log: Logger;
}

export class IssuerKeys {
  readonly #options: IssuerKeysOptions;
  readonly #wakeUp: WakeUp;
  #current: KeySet | null;
  #saved: KeySet | null;
  #nextFetch = Promise.withResolvers<void>();

  constructor(options: IssuerKeysOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#current = this.#saved = options.initial;
  }

  get current(): KeySet | null {
    return this.#current;
  }

  /** Requests a fetch of the keys. Resolves when a fetch that starts after this call has succeeded or failed. */
  refresh(): Promise<void> {
    this.#wakeUp.wake();
    return this.#nextFetch.promise;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bounds: { keysGapMs, keysRefreshMs }, clock, fetch, log } = this.#options;
    while (!signal.aborted) {
      const fetched = this.#nextFetch;
      this.#nextFetch = Promise.withResolvers();
      try {
        this.#current = await fetch(signal);
        log.state("keys", "fetched the issuer's keys", { keyIds: this.#current.ids });
      } catch (error) {
        const fields = { error: errorText(error), knownKeys: this.#current?.ids.length ?? 0 };
        if (!signal.aborted) log.state("keys", "cannot fetch the issuer's keys", fields, "warn");
      }
      fetched.resolve();
      await this.#save();
      await pause(clock, keysGapMs, signal);
      await this.#wakeUp.pause(keysRefreshMs - keysGapMs, signal);
    }
    this.#nextFetch.resolve();
  }

  async #save(): Promise<void> {
    const { log, save } = this.#options;
    const current = this.#current;
    if (current === null || JSON.stringify(current.keys) === JSON.stringify(this.#saved?.keys)) return;
    try {
      await save(current);
      this.#saved = current;
    } catch (error) {
      // Log the error's code, so that `log.state` can recognize and suppress repeats. The error's message names a new
      // temporary file each time.
      const fields = { code: isFleetError(error) ? error.code : errorText(error), keyIds: current.ids };
      log.state("save", "cannot write tokens.jwksFile", fields, "warn");
    }
  }
}

/**
 * Reads the token issuer's public keys from `tokens.jwksFile`. This saved copy lets the auth callout start while the
 * issuer is down. Returns null if the file is missing or belongs to another issuer.
 *
 * @throws {Error} if the file is not a key set, so that a mistyped path cannot cause another file to be overwritten
 */
export async function readSavedKeys({ issuer, jwksFile }: TokenSettings): Promise<KeySet | null> {
  if (jwksFile === undefined) return null;
  const guard = { what: "the key set", maxBytes: ISSUER_RESPONSE_MAX_BYTES, forbiddenMode: MODE_WORLD_WRITABLE };
  try {
    const { value } = parseWrittenJson(decodeWrittenText(await readGuardedFile(jwksFile, guard)));
    const saved = parseKeySet(value);
    return ((value as { issuer?: unknown }).issuer ?? issuer) === issuer ? saved : null;
  } catch (error) {
    if (isFleetError(error, "E_FS_ENOENT")) return null;
    throw error;
  }
}

export async function saveKeys({ issuer, jwksFile }: TokenSettings, { keys }: KeySet): Promise<void> {
  if (jwksFile === undefined) return;
  await osFileSystem.makeDirectory(dirname(jwksFile), 0o755);
  const bytes = new TextEncoder().encode(JSON.stringify({ issuer, keys }));
  await replaceFile(osFileSystem, jwksFile, bytes, { mode: 0o644 });
}
