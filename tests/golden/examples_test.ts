import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import config from "../../deno.json" with { type: "json" };
import { KINDS } from "../../fleet/kinds/registry.ts";
import { compareDebianVersions } from "../../lib/debian_version.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";

const read = (path: string) => Deno.readTextFile(new URL(`../../${path}`, import.meta.url));

/** Applies a manifest to an empty fleet, and returns what `fleetctl` printed. */
async function apply(manifest: string): Promise<string> {
  const readInput = () => Promise.resolve(new TextEncoder().encode(manifest));
  const { code, err, out } = await runLine(await MemoryFleet.open(), "apply -f - --yes", { readInput });
  assertEquals(code, 0, out + err);
  return out;
}

for (const kind of RESOURCE_KINDS) {
  const path = `examples/${KINDS[kind].singular}.yaml`;
  Deno.test(`${path} is a commented ${kind} that fleetctl applies`, async () => {
    const manifest = await read(path);
    assert(manifest.startsWith("# "), "it must begin with what it does");
    assertStringIncludes(await apply(manifest), `${kind.toLowerCase()}/`);
  });
}

Deno.test("fleetctl applies the README's manifest", async () => {
  const [, manifest = ""] = /```yaml\n([^]*?)```/.exec(await read("README.md")) ?? [];
  assertStringIncludes(await apply(manifest), "fleetdeployment/web created");
});

Deno.test("no example replaces a resource of the first lesson, whose fleet may still be running", async () => {
  const lesson = await read("docs/start/first-application.md");
  const commands = lesson.match(/\$ fleetctl .*/g) ?? [];
  const taken = commands.flatMap((line) => line.split(/[ /]/));
  for (const kind of RESOURCE_KINDS) {
    const [, name = ""] = /^ {2}name: (\S+)/m.exec(await read(`examples/${KINDS[kind].singular}.yaml`)) ?? [];
    assert(name !== "" && !taken.includes(name), `${kind} ${name}`);
  }
});

Deno.test("the production guide releases an agent that is newer than the one that it has installed", async () => {
  const [, next = ""] = /dev build --version ([\d.]+)/.exec(await read("docs/start/production.md")) ?? [];
  assert(compareDebianVersions(next, config.version) > 0, `"${next}" must be higher than ${config.version}`);
});
