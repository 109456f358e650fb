/**
 * Credentials, read again for each connection.
 *
 * @module
 */
import {
  type Auth,
  type Authenticator,
  jwtAuthenticator,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from "@nats-io/nats-core/internal";
import { errorText } from "../../contracts/errors.ts";
import { SECRET_FILE_MAX_BYTES } from "../../contracts/limits.ts";
import { writtenSecret } from "../config/written_text.ts";
import type { BusAuth, Secret } from "./nats_settings.ts";
import { BusConnectError } from "./bus_error.ts";

/**
 * Makes the library's authenticator. It reads the secret's file for each login. It never throws, because the library
 * gives a connection up for good when one does: a file that cannot be read leaves the last credentials in use.
 *
 * @param auth Who the program says it is
 * @throws {BusConnectError} step `nats`, `E_BUS_AUTH`, when the secret cannot be read now
 */
export function createAuthenticator(auth: BusAuth): Authenticator {
  let last = readAuthenticator(auth);
  return (nonce) => {
    try {
      last = readAuthenticator(auth);
      return last(nonce);
    } catch {
      return answer(last, nonce);
    }
  };
}

function answer(authenticator: Authenticator, nonce: string | undefined): Auth {
  try {
    return authenticator(nonce);
  } catch {
    return undefined as unknown as Auth;
  }
}

function readAuthenticator(auth: BusAuth): Authenticator {
  switch (auth.kind) {
    case "none":
      return () => ({} as Auth);
    case "password":
      return usernamePasswordAuthenticator(auth.user, readSecret(auth.password));
    case "token":
      return tokenAuthenticator(readSecret(auth.token));
    case "credentials": {
      const [jwt, seed] = credentialsBlocks(readSecret(auth.credentials));
      if (jwt === undefined || seed === undefined) {
        throw new BusConnectError("nats", "Cannot use NATS credentials: want a user JWT and an nkey seed", {
          code: "E_BUS_AUTH",
        });
      }
      return jwtAuthenticator(jwt, new TextEncoder().encode(seed));
    }
  }
}

/** Blocks of a credentials file, each a line between two dashed ones: the JWT, then the seed. */
function credentialsBlocks(text: string): string[] {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line !== "");
  const isDashed = (line: string | undefined) => line?.startsWith("---") === true;
  return lines.filter((line, index) => !isDashed(line) && isDashed(lines[index - 1]) && isDashed(lines[index + 1]));
}

function readSecret(secret: Secret): string {
  if ("value" in secret) return secret.value;
  try {
    const { size } = Deno.statSync(secret.file);
    if (size > SECRET_FILE_MAX_BYTES) throw new Error(`${size} bytes, want at most ${SECRET_FILE_MAX_BYTES}`);
    return writtenSecret(Deno.readFileSync(secret.file));
  } catch (cause) {
    throw new BusConnectError("nats", `Cannot read NATS credentials ${secret.file}: ${errorText(cause)}`, {
      code: "E_BUS_AUTH",
      cause,
    });
  }
}
