/**
 * What the manual says about fleetctl matches the program: its samples are the golden files, and it names every
 * option, variable, phase and exit code.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { sourcePaths } from "../../build/source_tree.ts";
import { decodeProblems } from "../../contracts/core/decode_problems.ts";
import { DEPLOYMENT_PHASE_NAMES } from "../../fleet/deployments/device_list.ts";
import { RELEASE_PHASE_NAMES } from "../../fleet/releases/device_list.ts";
import { TASK_PHASE_NAMES } from "../../fleet/tasks/device_list.ts";
import { connectionConfig } from "../../fleetctl/connection/settings.ts";
import { EXIT, EXIT_MEANINGS } from "../../fleetctl/errors.ts";
import { readManifest } from "../../fleetctl/manifest/read_manifest.ts";
import { parseLine } from "../../testing/fleetctl/memory_fleetctl.ts";

const read = (path: string) => Deno.readTextFileSync(join(REPOSITORY_ROOT, path));
const paths = await sourcePaths(REPOSITORY_ROOT);
const MANUAL = paths.filter((path) => /^docs\/(?!design).*\.md$/.test(path)).map(read).join("\n");

function blocks(text: string, language: string): string[] {
  return Array.from(text.matchAll(new RegExp(`\`\`\`${language}\\n([^]*?)\`\`\``, "g")), ([, block = ""]) => block);
}

Deno.test("the manual shows samples as the program prints them, whole or cut off with an ellipsis", () => {
  const samples = paths.filter((path) => path.startsWith("tests/golden/fleetctl/")).map(read);
  // One line would not identify a sample, because several commands begin with the same name of a resource.
  const opening = (text: string) => text.split("\n", 2).join("\n");
  const shown = blocks(MANUAL, "text").filter((block) => samples.map(opening).includes(opening(block)));
  assert(shown.length > 0);
  for (const block of shown) {
    const matches = (sample: string) =>
      block.endsWith("…\n") ? sample.startsWith(block.slice(0, -2)) : sample.trimEnd() === block.trimEnd();
    assert(samples.some(matches), block);
  }
});

Deno.test("the command reference has every option that the help shows", async () => {
  const page = read("docs/reference/fleetctl.md");
  for (const command of ["", ...Array.from(page.matchAll(/^## (.*)/gm), ([, name]) => `${name} `)]) {
    const help = await parseLine(`${command}--help`);
    assert(help.kind === "text", command);
    for (const [, option = ""] of help.text.matchAll(/^ {2}(?:-\w, )?(--[a-z][a-z-]+)/gm)) {
      assert(option === "--help" || page.includes(option), `${command}${option}`);
    }
  }
});

Deno.test("the manual names every variable, phase and exit code", async () => {
  const { text } = await parseLine("--help");
  for (const [variable] of text.matchAll(/FLEETCTL_[A-Z_]+/g)) assert(MANUAL.includes(variable), variable);
  for (const phase of [...RELEASE_PHASE_NAMES, ...DEPLOYMENT_PHASE_NAMES, ...TASK_PHASE_NAMES]) {
    assert(MANUAL.includes(`\`${phase}\``), phase);
  }
  for (const [code, meaning] of EXIT_MEANINGS) assert(MANUAL.includes(`| ${code} | ${meaning} |`), meaning);
  assert(MANUAL.includes(`| ${EXIT.outputClosed} |`));
});

Deno.test("fleetctl accepts the manifests and the settings that the reference shows", () => {
  const [manifests] = blocks(read("docs/reference/resources.md"), "yaml");
  const { inputs, problems } = readManifest("docs", new TextEncoder().encode(manifests));
  assertEquals(problems, []);
  assertEquals(inputs.map(({ input }) => input.kind), ["Device", "AgentRelease", "FleetDeployment", "TaskRun"]);
  const [settings = ""] = blocks(read("docs/reference/configuration.md"), "json");
  assertEquals(decodeProblems(connectionConfig, JSON.parse(settings)), []);
});
