/** `fleetctl release create`, against docker-registry and an HTTPS host. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { runFleetctl } from "../../../fleetctl/run_fleetctl.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { programBytes } from "../../../testing/samples/artifact_bytes.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { type ArtifactWorld, withArtifactWorld } from "./installing_device.ts";
import { withRegistry } from "./running_registry.ts";

const script = (text: string) => new TextEncoder().encode(`#!/bin/sh\n# ${text}\n`);
const COMPILED = { x86_64: programBytes(100, "x86_64"), aarch64: programBytes(100, "aarch64") };

/** @param agents By their folder under `bin/` */
async function releaseFolder({ directory }: ArtifactWorld, version: string, agents: Record<string, Uint8Array>) {
  const folder = await Deno.makeTempDir({ dir: directory });
  const artifacts = [];
  for (const [name, bytes] of Object.entries(agents)) {
    const path = `bin/${name}/fleet-agent`;
    await Deno.mkdir(`${folder}/bin/${name}`, { recursive: true });
    await Deno.writeFile(`${folder}/${path}`, bytes);
    const [form, architectures] = name === "script" ? [name, Object.keys(COMPILED)] : ["compiled", [name]];
    artifacts.push({ program: "fleet-agent", form, architectures, path, sha256: sha256Hex(bytes) });
  }
  await Deno.writeTextFile(`${folder}/release.json`, JSON.stringify({ schema: 1, version, artifacts }));
  return folder;
}

async function fleetWith({ caFile }: ArtifactWorld) {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ capabilities: ["https", "oci"] }));
  const create = async (options: string, code: number = EXIT.ok, answer: boolean | null = null) => {
    const terminal = Object.assign(new MemoryTerminal(), { answer });
    const variables: Record<string, string> = {
      FLEETCTL_REGISTRY_CA_FILE: caFile,
      FLEETCTL_REGISTRY_PASSWORD: "only for this test",
    };
    const world = memoryWorld(fleet, terminal, { environment: (name) => variables[name] });
    assertEquals(await runFleetctl(`release create agent ${options}`.split(" "), world), code, terminal.stderr);
    return terminal;
  };
  return { fleet, create, stored: async () => (await fleet.store.get("AgentRelease", "agent"))?.spec };
}

testWith(
  "docker-registry",
  "release create pushes every agent once it is confirmed, and the next version keeps the other fields",
  (program) =>
    withRegistry(program, { tokens: true }, async (world) => {
      const { create, fleet, stored } = await fleetWith(world);
      const repository = `oci://${world.registry.host}/fleet/agent`;
      const from = async (version: string, agents: Record<string, Uint8Array>) =>
        `--from ${await releaseFolder(world, version, agents)} --to ${repository}`;
      const isPushed = async (tag: string) =>
        (await world.fleetctl(["artifact", "inspect", `${repository}:${tag}`])).code === EXIT.ok;
      const anonymous = `${await from("2.0.0+b1", { ...COMPILED, script: script("2") })} --group edge --group lab`;
      const first = `${anonymous} --registry-user ci`;

      assertStringIncludes((await create(anonymous, EXIT.refused)).stderr, "--registry-user");
      assertStringIncludes((await create(`${first} --dry-run`)).stdout, "would start an upgrade on 1 device");
      const { questions } = await create(first, EXIT.error, false);
      assertEquals(questions, ["Release 2.0.0+b1? This would start an upgrade on 1 device."]);
      assertEquals([await stored(), await isPushed("2.0.0_b1")], [undefined, false]);

      assertStringIncludes((await create(first)).stdout, "agentrelease/agent created\n");
      const spec = await stored();
      assertEquals([spec?.soakSeconds, spec?.allowedGroups, spec?.artifacts.length], [600, ["edge", "lab"], 4]);
      assert(spec?.artifacts.every(({ url }) => url.startsWith(`${repository}@sha256:`)));
      assertEquals([await isPushed("2.0.0_b1"), await isPushed("2.0.0_b1-script")], [true, true]);

      const rebuilt = `${await from("2.0.0+b1", { script: script("other") })}:rebuilt --registry-user ci`;
      assertStringIncludes((await create(rebuilt, EXIT.conflict)).stderr, "raise the version");
      assertEquals(await isPushed("rebuilt"), false);

      const kept = { priority: 5, soakSeconds: 30, paused: true, targetSelector: { matchLabels: { site: "lab" } } };
      await fleet.store.delete("AgentRelease", "agent");
      await fleet.release("agent", kept);
      const before = await stored();
      await create(`${await from("2.1.0", { script: script("2.1") })}:next --registry-user ci`);
      assertEquals({ ...await stored(), artifacts: [] }, { ...before, version: "2.1.0", artifacts: [] });
      assertEquals(await isPushed("next"), true);
    }),
);

Deno.test("release create takes an HTTPS address only if it serves the folder, and prints a valid manifest", () =>
  withArtifactWorld(async (world) => {
    await using host = startArtifactHost({ certificate: await world.authority.issue() });
    const { create, fleet, stored } = await fleetWith(world);
    const folder = await releaseFolder(world, "2.0.0", { script: script("2") });
    const line = `--from ${folder} --to ${host.origin}/2.0.0/ --group edge -l site=lab --soak 1h`;
    const serve = (bytes: Uint8Array) => host.answer("/2.0.0/bin/script/fleet-agent", { kind: "file", bytes });

    assertStringIncludes(
      (await create(`${line} --dry-run`, EXIT.artifactRefused)).stderr,
      `fleetctl: Cannot fetch ${host.origin}/2.0.0/bin/script/fleet-agent: the server answered with status 404; --to must`,
    );
    const url = serve(script("1"));
    assertStringIncludes((await create(line, EXIT.artifactRefused)).stderr, `${url}: what is served there differs`);
    serve(script("2"));
    const manifest = new TextEncoder().encode((await create(`${line} --print`)).stdout);
    assertEquals(await stored(), undefined);
    await runLine(fleet, "apply -f -", { readInput: () => Promise.resolve(manifest) });
    const spec = await stored();
    assertEquals([spec?.soakSeconds, spec?.targetSelector.matchLabels], [3_600, { site: "lab" }]);
    assertEquals(spec?.artifacts.map(({ url }) => url), [url, url]);
    assertEquals((await create(line)).stdout, "agentrelease/agent unchanged\n");
    const { stderr } = await create(`${line} --group egde`, EXIT.error, false);
    assertStringIncludes(stderr, "warning: no device is in group egde; did you mean edge?");

    await fleet.device("ahead", ["lab"], sampleDeviceStatus({ agentVersion: "3.0.0", capabilities: ["https"] }));
    const downgrade = `--from ${folder} --to ${host.origin}/2.0.0 --group lab -l device-id=ahead`;
    assertStringIncludes(
      (await create(downgrade, EXIT.usage)).stderr,
      "Cannot downgrade 1 device without confirmation",
    );
    assertEquals(await stored(), spec);
    await create(`${downgrade} --yes`);
    assertEquals((await stored())?.allowedGroups, ["lab"]);
    const { err } = await runLine(fleet, `release create agnet --from ${folder} --to https://localhost/agent`);
    assertStringIncludes(err, "a new release needs --group; did you mean agent?");
  }));

Deno.test("release create names what is wrong with a folder or an option, before it contacts a registry", () =>
  withArtifactWorld(async (world) => {
    const { create } = await fleetWith(world);
    const folder = await releaseFolder(world, "2.0.0", { script: script("2") });
    const refuses = async (problem: string, options = "--group edge") => {
      const { stderr } = await create(`--from ${folder} --to oci://localhost/agent ${options}`, EXIT.usage);
      assertStringIncludes(stderr, problem);
    };
    await refuses("a new release needs --group", "--yes");
    await refuses("--print needs --group", "--print");
    await refuses("of at most 24h", "--soak 2d");
    await refuses("must start with oci:// or https://", "--to http://localhost/2.0.0");
    await refuses("must be oci://HOST/REPOSITORY", "--to oci://localhost:5000");
    await refuses("must be oci://HOST/REPOSITORY", `--to oci://localhost/agent@sha256:${"a".repeat(64)}`);
    await Deno.writeFile(`${folder}/bin/script/fleet-agent`, script("edited"));
    await refuses("bin/script/fleet-agent does not match release.json");
    await Deno.remove(`${folder}/bin`, { recursive: true });
    await refuses("bin/script/fleet-agent is missing");
    await Deno.writeTextFile(`${folder}/release.json`, `{"version": "2.0.0", "artifacts": []}`);
    await refuses("it was built without fleet-agent");
    await Deno.writeTextFile(`${folder}/SHA256SUMS`, `${"a".repeat(64)}  release.json\n`);
    await refuses("release.json does not match SHA256SUMS");
    await Deno.remove(`${folder}/release.json`);
    await refuses("it has no release.json");
    await Deno.remove(folder, { recursive: true });
    await refuses("it does not exist");
  }));
