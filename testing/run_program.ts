/**
 * Runs a program to its end.
 *
 * @module
 */

/** How a run differs from the usual. */
export interface RunOptions extends Pick<Deno.CommandOptions, "clearEnv" | "env" | "signal"> {
  readonly cwd?: string | undefined;
  /** Default none */
  readonly stdin?: string | undefined;
}

/** What a run left. */
export interface ProgramResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs a program that may fail. */
export async function tryProgram(
  program: string,
  args: readonly string[],
  { cwd, stdin, ...options }: RunOptions = {},
): Promise<ProgramResult> {
  const child = new Deno.Command(program, {
    ...options,
    ...(cwd === undefined ? {} : { cwd }),
    args: [...args],
    stdin: stdin === undefined ? "null" : "piped",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  // A program may end without reading its input.
  const writing = stdin === undefined ? null : new Blob([stdin]).stream().pipeTo(child.stdin).catch(() => {});
  const [{ code, stdout, stderr }] = await Promise.all([child.output(), writing]);
  return { code, out: new TextDecoder().decode(stdout), err: new TextDecoder().decode(stderr) };
}

/**
 * Runs a program that must succeed.
 *
 * @returns its standard output
 * @throws {Error} with its error output if it fails
 */
export async function runProgram(program: string, args: readonly string[], options: RunOptions = {}): Promise<string> {
  const { code, out, err } = await tryProgram(program, args, options);
  if (code !== 0) throw new Error(`Cannot run ${program} (exit code ${code}): ${err.trim()}`);
  return out;
}

/** Whether a program is installed and succeeds: for tests that are skipped without it. */
export function canRun(program: string, args: readonly string[]): boolean {
  try {
    return new Deno.Command(program, { args: [...args], stdin: "null", stdout: "null", stderr: "null" })
      .outputSync().success;
  } catch {
    return false;
  }
}

/** A word as a shell reads it back. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
