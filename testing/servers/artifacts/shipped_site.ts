/**
 * A real nginx with the site in `deploy/nginx/`, whose files are moved into a test's folder.
 *
 * @module
 */
import { createTestAuthority } from "../https/test_authority.ts";
import { type ServerProcess, startServerProcess } from "./server_process.ts";

const SITE = new URL("../../../deploy/nginx/harmony-fleet.conf", import.meta.url);

/** Moves the server's paths that a text names below a folder. */
export function movedTo(directory: string, text: string): string {
  return text.replaceAll(/\/(?=srv\/harmony-fleet|etc\/nginx\/|etc\/harmony-control\/)/g, `${directory}/`);
}

/**
 * Starts the site, and writes the certificate of its CA to `ca.pem` in the folder.
 *
 * @param edit Changes the site's text
 */
export async function startShippedSite(
  program: string,
  directory: string,
  edit = (site: string) => site,
): Promise<ServerProcess> {
  const authority = await createTestAuthority();
  const { cert, key } = await authority.issue();
  const site = movedTo(directory, await Deno.readTextFile(SITE))
    .replace("listen 443", `listen unix:${directory}/s`).replace("listen [::]:443 ssl;", "");
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  const [tls, config] = [`${directory}/etc/harmony-control/nats-1`, `${directory}/nginx.conf`];
  await Deno.mkdir(tls, { recursive: true });
  await Deno.writeTextFile(`${tls}/cert.pem`, cert);
  await Deno.writeTextFile(`${tls}/key.pem`, key);
  await Deno.writeTextFile(`${directory}/ca.pem`, authority.caCert);
  await Deno.writeTextFile(
    config,
    `daemon off; master_process off; pid pid; error_log stderr; events {}
    http { access_log off; ${folders.join(" ")}\n${edit(site)}}`,
  );
  const command = [program, "-p", directory, "-c", config, "-e", "stderr"];
  return await startServerProcess(directory, command, `${directory}/s`);
}
