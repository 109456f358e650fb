/**
 * A real Keycloak on loopback, with an empty database.
 *
 * @module
 */
import { startChild } from "../../../testing/child_process.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { freePort } from "../../../testing/free_port.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { runProgram } from "../../../testing/run_program.ts";

const ARCHIVE = Deno.env.get("HARMONY_KEYCLOAK");
const PASSWORD = "password";

/** Why no Keycloak can be started here, or null. */
export function missingKeycloak(): string | null {
  if (findProgram("java") === null) return "no java here";
  return ARCHIVE ? null : "HARMONY_KEYCLOAK does not name a Keycloak .tar.gz, see CONTRIBUTING.md";
}

export async function startKeycloak(directory: string) {
  await Deno.mkdir(directory);
  const args = ["-xzf", ARCHIVE ?? "", "--strip-components=1", "-C", directory];
  await runProgram("tar", args);
  const port = freePort();
  const logFile = `${directory}/log`;
  const options = ["--http-host=127.0.0.1", `--http-port=${port}`, "--cache=local"];
  const admin = ["--bootstrap-admin-username=admin", `--bootstrap-admin-password=${PASSWORD}`];
  const child = startChild({ command: [`${directory}/bin/kc.sh`, "start-dev", ...options, ...admin], logFile });
  try {
    await waitUntil(
      "Keycloak",
      async () => {
        const log = await Deno.readTextFile(logFile).catch(() => "");
        if (child.hasEnded) throw new Error(`Cannot start Keycloak: ${log}`);
        return log.includes("Listening on");
      },
      600_000,
      500,
    );
  } catch (error) {
    await child.stop();
    throw error;
  }
  return {
    url: `http://127.0.0.1:${port}`,
    bin: `${directory}/bin`,
    /** Lets `kcadm.sh` log in without asking, and keeps its session out of the user's home. */
    env: { KC_CLI_PASSWORD: PASSWORD, KC_OPTS: `-Duser.home=${directory}` },
    [Symbol.asyncDispose]: async () => void await child.stop(),
  };
}
