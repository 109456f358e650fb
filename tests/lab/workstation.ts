/**
 * An administrator's shell and terminal windows, for the scenarios that reach into a device.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { type Child, startChild } from "../../testing/child_process.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { DEVICE_ID } from "./lab_fleet.ts";
import { STACK_NAME } from "./real_stack/real_stack.ts";

/** The arguments of `fleetctl exec` for the database's container. */
export const DB = `${DEVICE_ID} ${STACK_NAME}/db`;
/** The exit code of `fleetctl` for a command that was cut off. */
export const CUT_OFF = 5;

/** A terminal. Killing its program closes it. */
export interface TerminalWindow extends AsyncDisposable {
  readonly program: Child;
  /** Types keys, and waits until the window shows a match. */
  type(keys: string, expected?: RegExp): Promise<void>;
}

/** The administrator's shell, in the folder where `withOperator` has put the login. */
export class Workstation {
  constructor(readonly directory: string) {}

  start(script: string): Child {
    const { directory: cwd } = this;
    const env = {
      PATH: `${cwd}/bin:${Deno.env.get("PATH")}`,
      FLEETCTL_CONFIG: `${cwd}/fleetctl.json`,
      SHELL: "/bin/sh",
    };
    return startChild({ command: ["bash", "-euo", "pipefail", "-c", script], cwd, env });
  }

  async run(script: string, code = 0): Promise<string> {
    await using child = this.start(script);
    await assertExits(child, code);
    return child.output;
  }

  /** Opens a terminal that runs a script. */
  async openWindow(script: string): Promise<TerminalWindow> {
    const path = `${this.directory}/window-${crypto.randomUUID()}`;
    await Deno.writeTextFile(`${path}.sh`, script);
    await this.run(`mkfifo ${path}.keys`);
    const program = this.start(`exec script -qfec 'exec bash ${path}.sh' /dev/null <>${path}.keys`);
    return {
      program,
      async type(keys, expected = /^/) {
        await program.requireRunning();
        await Deno.writeTextFile(`${path}.keys`, keys);
        await program.printed(expected);
      },
      [Symbol.asyncDispose]: () => program[Symbol.asyncDispose](),
    };
  }

  /** Runs SQL in the database, and returns the rows. */
  async query(sql: string): Promise<string> {
    return (await this.run(`fleetctl exec ${DB} -- psql -Atc "${sql}"`)).trim();
  }

  /** Starts an endless command whose output nobody reads, and waits until that output has filled every buffer. */
  async startStalled(): Promise<Child> {
    await using undo = new AsyncDisposableStack();
    const child = undo.use(
      this.start(`rm -f unread; mkfifo unread; exec fleetctl exec ${DB} -- yes stalled 1<>unread`),
    );
    const untilBlocked = `until pid=$(pidof yes); do sleep 1; done
      while now=$(grep wchar /proc/$pid/io) || exit; [ "$now" != "$last" ]; do last=$now; sleep 2; done`;
    await this.run(`fleetctl exec ${DB} -- sh -c '${untilBlocked}'`);
    await child.requireRunning();
    undo.move();
    return child;
  }

  /** Waits until the database's container has no process with a command line. */
  async untilGone(command: string): Promise<void> {
    const isGone = async () => !(await this.run(`fleetctl exec ${DB} -- ps -o args`)).includes(command);
    await waitUntil(`the end of ${command}`, isGone, 60_000, 2_000);
  }
}

export async function assertExits(child: Child, code: number): Promise<void> {
  await waitUntil("the command's end", () => child.hasEnded, 180_000);
  assertEquals(child.code, code, child.output);
}

export async function assertCutOff(child: Child, why: RegExp): Promise<void> {
  await assertExits(child, CUT_OFF);
  assertMatch(child.stderr, why);
}
