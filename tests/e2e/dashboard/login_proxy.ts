/**
 * A real nginx in front of a team's dashboard, configured as in the manual.
 *
 * @module
 */
import { startServerProcess } from "../../../testing/servers/artifacts/server_process.ts";

/** Starts nginx with the users `desk` and `süd`. With `proxySecret`, it also gets the lines for a help desk. */
export async function startProxy(program: string, directory: string, upstream: string, proxySecret?: string) {
  const manual = await Deno.readTextFile(new URL("../../../docs/guides/monitoring.md", import.meta.url));
  const [plain = "", forHelpDesk = ""] = manual.match(/(?<=```nginx\n)[^`]+/g) ?? [];
  const added = proxySecret === undefined ? "" : forHelpDesk.replace("SECRET", proxySecret);
  const location = plain.replace("}", () => `${added}}`);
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
