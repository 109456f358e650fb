/**
 * `--baseline COMMIT`: the programs of another commit, which a benchmark measures beside today's.
 *
 * @module
 */
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { buildRelease, type EarlierRelease } from "../../testing/builds/earlier_release.ts";
import { tryProgram } from "../../testing/run_program.ts";

/**
 * Builds a commit with its own build, and so with its own V8 flags. Returns a message if there is no such commit.
 *
 * @param revision Anything that Git resolves to a commit, such as `main~3`
 */
export async function buildBaseline(revision: string): Promise<EarlierRelease | string> {
  // Builds are kept under the commit's name, so a branch that has moved on must not find its former build.
  const args = ["-C", REPOSITORY_ROOT, "rev-parse", "--verify", "--end-of-options", `${revision}^{commit}`];
  const { code, out } = await tryProgram("git", args);
  if (code !== 0) return `--baseline is "${revision}", want a commit of this repository`;
  return await buildRelease(out.trim());
}
