import { assertEquals, assertStringIncludes } from "@std/assert";
import { FLEETCTL_PROBLEMS_MAX } from "../../../fleetctl/manifest/read_manifest.ts";
import { printable } from "../../../lib/printable.ts";
import { validateManifest } from "../../../mod.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { BAD, changed, type Changes, GOOD, ONLY_SERVER_ACCEPTS } from "../../../testing/samples/resource_corpus.ts";

const AS_TYPED: readonly Changes[] = [
  ["FleetDeployment", "spec.targetSelector", [{ matchLabel: { site: "lab" } }]],
  ["AgentRelease", "spec.version", [" 1.0.0", "1.0.0\u200b"]],
];

Deno.test("validateManifest() and fleetctl apply find the same problems in the resource corpus", async () => {
  const fleet = await MemoryFleet.open();
  for (const [kind, path, values] of [...GOOD, ...BAD, ...ONLY_SERVER_ACCEPTS, ...AS_TYPED]) {
    for (const value of values) {
      const document = changed(kind, path, value);
      // Only the fleet's clock tells whether a new hold is too long.
      delete document.spec?.hold;
      const readInput = () => Promise.resolve(new TextEncoder().encode(JSON.stringify(document)));
      const { code, err } = await runLine(fleet, "apply -f - --dry-run", { readInput });
      const result = validateManifest(document);
      const problems = result.ok ? [] : result.problems;
      const count = Number(/Cannot apply: (\d+) problem/.exec(err)?.[1] ?? 0);
      assertEquals(count, problems.length, `${kind} ${path}: ${err}`);
      assertEquals(code === 0, result.ok, `${kind} ${path}: ${err}`);
      for (const { message } of problems.slice(0, FLEETCTL_PROBLEMS_MAX)) assertStringIncludes(err, printable(message));
    }
  }
});
