/**
 * The built `fleetctl` with a configuration file, so that no secret stands on a command line.
 *
 * @module
 */
import { buildScript } from "../../build/script_form.ts";
import { type Child, startChild } from "../child_process.ts";
import { type ProgramResult, type RunOptions, tryProgram } from "../run_program.ts";

/** What it is set up with. */
export interface FleetctlSetup {
  /** Where program and configuration go. */
  readonly directory: string;
  readonly servers: readonly string[];
  readonly user: string;
  readonly password: string;
  readonly caFile?: string;
  /** Selects the Kubernetes store. */
  readonly kubeconfig?: string | undefined;
  /** Default `1.0.0`. */
  readonly version?: string;
  /** A program that is built already. Default one of today's sources */
  readonly program?: string;
}

export interface RunningDashboard extends AsyncDisposable {
  readonly url: string;
  readonly child: Child;
}

/** Starts either program's dashboard, and waits for its address. */
export async function startDashboard(command: readonly string[], logFile: string): Promise<RunningDashboard> {
  await Deno.writeTextFile(logFile, "", { mode: 0o600 });
  const child = startChild({ command, logFile });
  try {
    const [, address, port] = await child.printed(/^(http:\S+)\n|"port":(\d+)/m);
    return {
      url: address ?? `http://127.0.0.1:${port}`,
      child,
      [Symbol.asyncDispose]: async () => void await child.stop(),
    };
  } catch (error) {
    await child.stop();
    throw error;
  }
}

/** The program. */
export class FleetctlProgram {
  readonly path: string;
  readonly configFile: string;

  private constructor(path: string, configFile: string) {
    this.path = path;
    this.configFile = configFile;
  }

  /**
   * Builds and configures it.
   *
   * @param setup What it is set up with
   */
  static async create(setup: FleetctlSetup): Promise<FleetctlProgram> {
    const { directory, servers, user, password, version = "1.0.0" } = setup;
    const path = setup.program ??
      (await buildScript({ program: "fleetctl", version, outPath: `${directory}/fleetctl` })).path;
    await Deno.writeTextFile(`${directory}/fleetctl-password`, `${password}\n`, { mode: 0o600 });
    const configFile = `${directory}/fleetctl.json`;
    // Relative paths in it start where the file stands.
    const config = {
      servers,
      user,
      passwordFile: "fleetctl-password",
      caFile: setup.caFile,
      kubeconfig: setup.kubeconfig,
    };
    await Deno.writeTextFile(configFile, `${JSON.stringify(config, null, 2)}\n`, { mode: 0o640 });
    return new FleetctlProgram(path, configFile);
  }

  /** Runs `fleetctl dashboard` until the result is disposed. */
  async dashboard(): Promise<RunningDashboard> {
    const unset = Object.keys(Deno.env.toObject()).flatMap((name) => name.startsWith("FLEETCTL_") ? ["-u", name] : []);
    const command = ["env", ...unset, this.path, "--config", this.configFile, "dashboard"];
    return await startDashboard(command, `${this.configFile.replace(/\.json$/, "")}-dashboard.log`);
  }

  /**
   * Runs it to its end.
   *
   * @param args Arguments after its name
   * @param options Where it runs, what it reads, what ends it, and a command that runs it, such as `time`
   */
  async run(
    args: readonly string[],
    { under = [], ...options }: Pick<RunOptions, "cwd" | "signal" | "stdin"> & { readonly under?: readonly string[] } =
      {},
  ): Promise<ProgramResult> {
    // The variables of whoever runs this go before a configuration file.
    const inherited = Object.entries(Deno.env.toObject()).filter(([name]) => !name.startsWith("FLEETCTL_"));
    const [program = "", ...words] = [...under, this.path, ...args];
    return await tryProgram(program, words, {
      clearEnv: true,
      env: { ...Object.fromEntries(inherited), FLEETCTL_CONFIG: this.configFile, NO_COLOR: "1" },
      ...options,
    });
  }
}
