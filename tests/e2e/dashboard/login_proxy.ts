/**
 * A real nginx in front of a team's dashboard, configured as in the manual.
 *
 * @module
 */
import { startServerProcess } from "../../../testing/servers/artifacts/server_process.ts";

function nginxBlockOf(guide: string): string {
  const page = Deno.readTextFileSync(new URL(`../../../docs/guides/${guide}`, import.meta.url));
  return /(?<=```nginx\n)[^`]+/.exec(page)?.[0] ?? "";
}

/** The manual's `location` with a login. With `proxySecret`, it also has the lines that name the person. */
export function loginLocation(proxySecret?: string): string {
  const added = proxySecret === undefined ? "" : nginxBlockOf("access.md").replace("SECRET", proxySecret);
  return nginxBlockOf("monitoring.md").replace("}", () => `${added}}`);
}

/** Starts nginx with that location, and the users `desk` and `süd`. */
export async function startProxy(program: string, directory: string, upstream: string, proxySecret?: string) {
  const location = loginLocation(proxySecret);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  await Deno.writeTextFile(`${directory}/fleet.htpasswd`, "desk:{PLAIN}secret\nsüd:{PLAIN}secret\n");
  await Deno.writeTextFile(
    `${directory}/nginx.conf`,
    `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; gzip on; gzip_proxied any; ${temporary.join(" ")}
      server { listen unix:${directory}/s; absolute_redirect off;
        ${location.replace("http://127.0.0.1:8470", upstream)} } }`,
  );
  const command = [program, "-p", directory, "-c", `${directory}/nginx.conf`, "-e", "stderr"];
  return await startServerProcess(directory, command, `${directory}/s`);
}
