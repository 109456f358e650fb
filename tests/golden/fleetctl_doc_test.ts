/**
 * The handwritten parts of the reference match fleetctl.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { decodeProblems } from "../../testing/decode_problems.ts";
import { connectionConfig } from "../../fleetctl/connection/settings.ts";
import { readManifest } from "../../fleetctl/manifest/read_manifest.ts";
import { parseLine } from "../../testing/fleetctl/memory_fleetctl.ts";

const read = (path: string) => Deno.readTextFileSync(join(REPOSITORY_ROOT, path));

function blocks(text: string, language: string): string[] {
  return Array.from(text.matchAll(new RegExp(`\`\`\`${language}\\n([^]*?)\`\`\``, "g")), ([, block = ""]) => block);
}

Deno.test("the reference of settings names every variable of the help", async () => {
  const page = read("docs/reference/configuration.md");
  const { text } = await parseLine("--help");
  for (const [variable] of text.matchAll(/FLEETCTL_[A-Z_]+/g)) assert(page.includes(variable), variable);
});

Deno.test("fleetctl accepts the manifest and the settings that the reference shows", () => {
  const [manifests] = blocks(read("docs/reference/resources.md"), "yaml");
  const { inputs, problems } = readManifest("docs", new TextEncoder().encode(manifests));
  assertEquals(problems, []);
  assertEquals(inputs.map(({ input }) => input.kind), ["FleetDeployment"]);
  const [settings = ""] = blocks(read("docs/reference/configuration.md"), "json");
  assertEquals(decodeProblems(connectionConfig, JSON.parse(settings)), []);
});
