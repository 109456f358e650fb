/**
 * The demo as a process, in a temporary folder of its own, so that a test sees what it leaves behind.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { Child } from "../../../testing/child_process.ts";
import { tryProgram } from "../../../testing/run_program.ts";
import { numberedTempDir } from "../../../testing/temp_files.ts";

const MAIN = fileURLToPath(new URL("../../../demo/main.ts", import.meta.url));
const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/**
 * How long a test waits for a line of the demo: enough for the whole story on a busy machine. The demo limits each
 * of its own waits, and exits when one runs out, unless it has `--keep`.
 */
export const DEMO_WAIT_MS = 15 * 60_000;

/** Runs a command line. */
export type OtherTerminal = (command: string) => Promise<{ readonly code: number; readonly output: string }>;

/** A running demo. */
export class DemoProcess extends Child {
  private constructor(readonly folder: string, args: readonly string[], env: Readonly<Record<string, string>>) {
    const command = [Deno.execPath(), "run", "--quiet", "--allow-all", MAIN, ...args];
    super({ command, cwd: ROOT, env: { TMPDIR: folder, NO_COLOR: "1", ...env } });
  }

  /** Starts it. */
  static async start(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<DemoProcess> {
    return new DemoProcess(await numberedTempDir("demo"), args, env);
  }

  override printed(pattern: RegExp, timeoutMs = DEMO_WAIT_MS): Promise<RegExpExecArray> {
    return super.printed(pattern, timeoutMs);
  }

  /** Waits until `--keep` has said how to use the fleet, and gives a shell that is set up that way. */
  async otherTerminal(): Promise<OtherTerminal> {
    const [, setUp = "", directory = ""] = await this.printed(
      /In another terminal:\n\n((?: {2}.*\n)+? {2}cd (.*)\n)[^]*NATS listens on/,
    );
    // Deno keeps its cache in the home folder, which goes with the demo.
    const env = { PATH: "/usr/bin:/bin", HOME: directory };
    return async (command) => {
      // Both streams go to one pipe, so that their lines are in the order in which a terminal shows them.
      const script = `exec 2>&1\n${setUp}${command}`;
      const { code, out } = await tryProgram("/bin/sh", ["-ec", script], { clearEnv: true, env });
      return { code, output: out };
    };
  }

  /** What stands in its temporary folder. */
  async files(): Promise<string[]> {
    const names: string[] = [];
    for await (const { name } of Deno.readDir(this.folder)) names.push(name);
    return names;
  }

  /** How many processes are its own. */
  async processes(): Promise<number> {
    return (await this.processIds("")).length;
  }

  /** Processes on whose command line its folder and a name stand; the demo itself is none of them. */
  async processIds(name: string): Promise<number[]> {
    const found: number[] = [];
    for await (const { name: pid } of Deno.readDir("/proc")) {
      if (!/^[0-9]+$/.test(pid)) continue;
      // It may have ended meanwhile.
      const commandLine = await Deno.readTextFile(`/proc/${pid}/cmdline`).catch(() => "");
      if (commandLine.includes(`${this.folder}/`) && commandLine.includes(name)) found.push(Number(pid));
    }
    return found;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.end("SIGTERM").catch(() => {});
    await Deno.remove(this.folder, { recursive: true });
  }
}
