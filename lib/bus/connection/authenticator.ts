/**
 * Logs in with credentials that are reread for each connection.
 *
 * @module
 */
import type { Authenticator } from "@nats-io/nats-core";
import { errorText } from "../../../contracts/core/errors.ts";
import { SECRET_FILE_MAX_BYTES } from "../../config/read_config.ts";
import { decodeWrittenSecret } from "../../config/written_text.ts";
import { BusConnectError } from "../bus_error.ts";
import { jwtAuthenticator, tokenAuthenticator, usernamePasswordAuthenticator } from "../nats_core.ts";
import type { BusAuth, Secret } from "../nats_settings.ts";

/**
 * Creates the authenticator for the first connection and all later ones. The authenticator never throws. If the file
 * becomes unreadable, it keeps using the last credentials.
 *
 * @throws {BusConnectError} `E_BUS_AUTH` if the secret cannot be read now
 */
export function createAuthenticator(auth: BusAuth): Authenticator {
  let last = readAuthenticator(auth);
  return (nonce) => {
    try {
      last = readAuthenticator(auth);
      return last(nonce);
    } catch {
      return tryAuthenticate(last, nonce);
    }
  };
}

function tryAuthenticate(authenticator: Authenticator, nonce: string | undefined): ReturnType<Authenticator> {
  try {
    return authenticator(nonce);
  } catch {
    return undefined;
  }
}

function readAuthenticator(auth: BusAuth): Authenticator {
  switch (auth.kind) {
    case "none":
      return () => {};
    case "password":
      return usernamePasswordAuthenticator(auth.user, readSecret(auth.password));
    case "token":
      return tokenAuthenticator(readSecret(auth.token));
    case "token-source":
      return tokenAuthenticator(auth.source.token);
    case "key":
      // A server that sends no nonce cannot accept a login by key, so do not send it the device's credential either.
      return (nonce) => nonce ? auth.key.login(auth.fleetId, auth.credential, nonce) : undefined;
    case "credentials": {
      const [jwt, seed] = credentialsBlocks(readSecret(auth.credentials));
      if (jwt === undefined || seed === undefined) {
        throw new BusConnectError("nats", "Cannot use NATS credentials: expected a user JWT and an nkey seed", {
          code: "E_BUS_AUTH",
        });
      }
      return jwtAuthenticator(jwt, new TextEncoder().encode(seed));
    }
  }
}

/** The JWT and the seed in a credentials file: each is one line between two dashed lines. */
function credentialsBlocks(text: string): string[] {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line !== "");
  const isDashed = (line: string | undefined) => line?.startsWith("---") === true;
  return lines.filter((line, index) => !isDashed(line) && isDashed(lines[index - 1]) && isDashed(lines[index + 1]));
}

function readSecret(secret: Secret): string {
  if ("value" in secret) return secret.value;
  try {
    const { size } = Deno.statSync(secret.file);
    if (size > SECRET_FILE_MAX_BYTES) throw new Error(`${size} bytes, the limit is ${SECRET_FILE_MAX_BYTES}`);
    return decodeWrittenSecret(Deno.readFileSync(secret.file));
  } catch (cause) {
    throw new BusConnectError("nats", `Cannot read NATS credentials ${secret.file}: ${errorText(cause)}`, {
      code: "E_BUS_AUTH",
      cause,
    });
  }
}
