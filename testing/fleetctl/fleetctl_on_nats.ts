/**
 * A real `nats-server` with a login, and the real `fleetctl` against it, with the permissions of the finished program.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { connectAdminBus } from "../../lib/bus/admin/admin_bus.ts";
import type { Bus, BusAdmin } from "../../lib/bus/port.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { resolveConnection } from "../../fleetctl/connection/settings.ts";
import { readInput } from "../../fleetctl/manifest/read_input.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { type CommandLine, fromBundle } from "../builds/from_bundle.ts";
import { type ProgramResult, tryProgram } from "../run_program.ts";
import { fleetctl } from "./run_command.ts";

const USER = "ops";
const PASSWORD = "correct horse battery staple";

/** What a run of the program left. */
export interface FleetctlRun extends ProgramResult {
  readonly durationMs: number;
}

/** How a run differs from the usual. */
export interface FleetctlOptions {
  readonly stdin?: string;
  /** Variables beside those of the connection; an empty one unsets. */
  readonly env?: Readonly<Record<string, string>>;
  /** Permission flags. Default those of the finished program */
  readonly permissions?: readonly string[];
}

/** A fleet without operator: tests write what an operator would. */
export class FleetctlOnNats {
  readonly server: NatsServer;
  readonly directory: string;
  readonly bus: Bus & BusAdmin;
  readonly #commandLine: CommandLine;

  private constructor(server: NatsServer, directory: string, bus: Bus & BusAdmin, commandLine: CommandLine) {
    this.server = server;
    this.directory = directory;
    this.bus = bus;
    this.#commandLine = commandLine;
  }

  /** Starts a server, with the fleet's buckets unless told otherwise. */
  static async open(options: { readonly buckets?: boolean } = {}): Promise<FleetctlOnNats> {
    const commandLine = await fromBundle("fleetctl");
    const config = `authorization { user: ${JSON.stringify(USER)}, password: ${JSON.stringify(PASSWORD)} }`;
    const server = await startNatsServer({ config });
    const directory = await Deno.makeTempDir({ prefix: "fleetctl-" });
    await Deno.writeTextFile(`${directory}/password`, `${PASSWORD}\n`, { mode: 0o600 });
    const bus = await connectAdminBus({
      servers: [server.url],
      name: "test",
      auth: { kind: "password", user: USER, password: { value: PASSWORD } },
    });
    if (options.buckets !== false) await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
    return new FleetctlOnNats(server, directory, bus, commandLine);
  }

  /** The resource store. */
  async store(): Promise<EmbeddedStore> {
    return new EmbeddedStore(await this.bus.bucket(BUCKETS.resources));
  }

  /** Publishes a document as a device would. */
  async report(name: BucketName, deviceId: string, document: unknown): Promise<void> {
    await (await this.bus.bucket(name)).put(deviceKey(deviceId), new TextEncoder().encode(JSON.stringify(document)));
  }

  /** Writes a file into the directory of the test. @returns its path */
  async file(name: string, text: string): Promise<string> {
    const path = `${this.directory}/${name}`;
    await Deno.writeTextFile(path, text);
    return path;
  }

  /** The variables of the connection. */
  get connection(): Record<string, string> {
    return {
      FLEETCTL_SERVERS: this.server.url,
      FLEETCTL_USER: USER,
      FLEETCTL_PASSWORD_FILE: `${this.directory}/password`,
    };
  }

  /** Runs the program to its end. */
  async run(args: readonly string[], options: FleetctlOptions = {}): Promise<FleetctlRun> {
    const startMs = performance.now();
    const [program, ...rest] = this.#commandLine(args, options.permissions);
    const result = await tryProgram(program, rest, {
      env: this.environment(options),
      clearEnv: true,
      stdin: options.stdin ?? "",
    });
    return { ...result, durationMs: performance.now() - startMs };
  }

  /** Runs a command in the test's process, which saves the start of a program. No argument may contain a space. */
  command(
    args: readonly string[],
    { env, stdin = "" }: Omit<FleetctlOptions, "permissions"> = {},
  ): ReturnType<typeof fleetctl> {
    const variables = { ...this.connection, ...env };
    return fleetctl(args.join(" "), {
      resolveConnection: (flags) => resolveConnection(flags, (name) => variables[name]),
      readInput: (file, maxBytes) =>
        file === "-" ? Promise.resolve(new TextEncoder().encode(stdin)) : readInput(file, maxBytes),
    });
  }

  /** Starts the program. */
  spawn(args: readonly string[], options: FleetctlOptions = {}): Deno.ChildProcess {
    const [program, ...rest] = this.#commandLine(args, options.permissions);
    return new Deno.Command(program, {
      args: rest,
      env: this.environment(options),
      clearEnv: true,
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
  }

  /** The environment of a run. */
  environment({ env = {} }: FleetctlOptions = {}): Record<string, string> {
    const inherited = Object.entries(Deno.env.toObject()).filter(([name]) => !name.startsWith("FLEETCTL_"));
    return { ...Object.fromEntries(inherited), NO_COLOR: "", ...this.connection, ...env };
  }

  /** Ends everything. */
  async close(): Promise<void> {
    await this.bus.close();
    await this.server.stop();
    await Deno.remove(this.directory, { recursive: true });
  }
}

/**
 * Runs a test with its own server.
 *
 * @param name Name of the test, after `fleetctl`
 * @param body The test
 * @param options As {@link FleetctlOnNats.open}
 */
export function fleetctlTest(
  name: string,
  body: (world: FleetctlOnNats) => Promise<void>,
  options: { readonly buckets?: boolean } = {},
): void {
  Deno.test(`fleetctl: ${name}`, async () => {
    const world = await FleetctlOnNats.open(options);
    try {
      await body(world);
    } finally {
      await world.close();
    }
  });
}
