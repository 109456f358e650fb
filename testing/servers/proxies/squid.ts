/**
 * A real Squid that tunnels only to some ports, as Debian's does only to 443. It asks no name server.
 *
 * @module
 */
import { startChild } from "../../child_process.ts";
import { freePort } from "../../free_port.ts";

export interface SquidOptions {
  /** From `findServer("squid")`. */
  readonly program: string;
  /** The ports that CONNECT may reach. */
  readonly tunnelPorts: readonly number[];
  /** The ports that plain requests may reach, such as apt's. Default none. */
  readonly httpPorts?: readonly number[];
  /** The names that it can resolve, with their addresses. */
  readonly hosts?: Readonly<Record<string, string>>;
  readonly login?: { readonly user: string; readonly password: string };
  /** Another network to run in: the command that enters it, and the address to listen on. Default this loopback. */
  readonly network?: { readonly enter: readonly string[]; readonly address: string };
}

export interface Squid extends AsyncDisposable {
  readonly port: number;
  /** With the login, as `https_proxy` takes it. */
  readonly url: string;
  /** `STATUS METHOD TARGET` of each request that has ended. */
  requests(): Promise<string[]>;
}

function configOf({ httpPorts = [], login, tunnelPorts }: SquidOptions, directory: string, listen: string): string {
  return [
    `http_port ${listen}`,
    `hosts_file ${directory}/hosts`,
    "logformat short %>Hs %rm %ru",
    `access_log stdio:${directory}/access.log short`,
    ...["cache_log /dev/null", "pid_filename none", "netdb_filename none", "pinger_enable off", "cache deny all"],
    ...[
      "visible_hostname localhost",
      "dns_nameservers 127.0.0.1",
      "dns_timeout 1 second",
      "shutdown_lifetime 0 seconds",
    ],
    "max_filedescriptors 1024",
    ...login === undefined ? [] : [
      `auth_param basic program /usr/lib/squid/basic_ncsa_auth ${directory}/passwords`,
      "acl known proxy_auth REQUIRED",
      "http_access deny !known",
    ],
    `acl tunnel_ports port ${tunnelPorts.join(" ")}`,
    "http_access allow CONNECT tunnel_ports",
    ...httpPorts.length === 0
      ? []
      : [`acl http_ports port ${httpPorts.join(" ")}`, "http_access allow !CONNECT http_ports"],
    "http_access deny all",
  ].join("\n");
}

export async function startSquid(options: SquidOptions): Promise<Squid> {
  const { hosts = {}, login, program, network: { enter, address } = { enter: [], address: "127.0.0.1" } } = options;
  await using stack = new AsyncDisposableStack();
  const directory = await Deno.makeTempDir({ prefix: "squid-" });
  stack.defer(() => Deno.remove(directory, { recursive: true }));
  // Started by root, Squid becomes another user.
  await Deno.chmod(directory, 0o755);
  const write = async (name: string, text: string, mode = 0o644) => {
    await Deno.writeTextFile(`${directory}/${name}`, text);
    await Deno.chmod(`${directory}/${name}`, mode);
  };
  await write("access.log", "", 0o666);
  await write("hosts", Object.entries(hosts).map(([name, ip]) => `${ip} ${name}\n`).join(""));
  if (login !== undefined) {
    const hash = await new Deno.Command("openssl", { args: ["passwd", "-apr1", login.password] }).output();
    await write("passwords", `${login.user}:${new TextDecoder().decode(hash.stdout)}`);
  }
  const port = freePort();
  await write("squid.conf", `${configOf(options, directory, `${address}:${port}`)}\n`);
  // The name keeps its shared memory apart from that of other instances.
  const child = stack.use(
    startChild({ command: [...enter, program, "-N", "-d1", "-n", `test${port}`, "-f", `${directory}/squid.conf`] }),
  );
  await child.printed(/Accepting HTTP Socket connections/);
  const owned = stack.move();
  const credentials = login === undefined ? "" : `${login.user}:${encodeURIComponent(login.password)}@`;
  return {
    port,
    url: `http://${credentials}${address}:${port}`,
    requests: async () => (await Deno.readTextFile(`${directory}/access.log`)).split("\n").filter(Boolean),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
