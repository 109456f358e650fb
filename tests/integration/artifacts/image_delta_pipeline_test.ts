/** Runs the pipeline step of `docs/guides/networks.md` in Bash, with the real `fleetctl`, NATS and registry. */
import { assertEquals, assertMatch, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FleetctlOnNats } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import { ago } from "../../../testing/fleetctl/memory_fleet.ts";
import { canRun, shellQuote, tryProgram } from "../../../testing/run_program.ts";
import { evolvingLayers } from "../../../testing/samples/layer_samples.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";

const GUIDE = await Deno.readTextFile(new URL("../../../docs/guides/networks.md", import.meta.url));
const [STEP = "", ASK_HELPER = ""] = GUIDE.match(/(?<=```bash\n)[^`]+/g) ?? [];
const hasTools = findServer("docker-registry") !== null && canRun("jq", ["--version"]);

/** Adds a device that reports one container with these fields. */
async function addDevice(fleet: FleetctlOnNats, deviceId: string, fields: object): Promise<void> {
  await (await fleet.store()).create("Device", { name: deviceId, labels: {}, spec: { groups: [] } });
  const deploymentId = "00000000-0000-4000-8000-000000000001";
  const containers = [{ name: "api", state: "running", ...fields }];
  const status = { schema: 1, deviceId, deploymentId, phase: "ready", containers, since: ago(0), updatedAt: ago(0) };
  await (await fleet.bus.bucket(BUCKETS.deploymentStatus)).put(`${deviceId}.${deploymentId}`, bytesOf(status));
}

/** Sets up a home folder with the programs of a pipeline, and returns a function that runs a script there. */
async function pipelineFor(fleet: FleetctlOnNats, registry: RealRegistry) {
  const { directory } = fleet;
  const login = JSON.stringify({ Username: registry.user, Secret: registry.password });
  const programs = {
    "fleetctl": `exec ${(await fromBundle("fleetctl"))([]).map(shellQuote).join(" ")} "$@"`,
    "docker-credential-pass": `read -r host; [ "$1 $host" = "get ${registry.host}" ] && echo ${shellQuote(login)}`,
  };
  for (const [name, text] of Object.entries(programs)) {
    await Deno.chmod(await fleet.file(name, `#!/bin/sh\n${text}`), 0o755);
  }
  await Deno.mkdir(`${directory}/.docker`);
  const variables = {
    HOME: directory,
    PATH: `${directory}:${Deno.env.get("PATH")}`,
    FLEETCTL_REGISTRY_CA_FILE: await fleet.file("registry.crt", registry.caCert),
    TAG: "4",
  };
  const env = fleet.environment({ env: variables });
  return (script: string) => tryProgram("bash", ["-c", script.replaceAll("registry.example", registry.host)], { env });
}

Deno.test({
  name: `the guide's pipeline step publishes deltas from what the fleet runs${
    hasTools ? "" : " (skipped: no docker-registry or jq here)"
  }`,
  ignore: !hasTools,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const fleet = stack.adopt(await FleetctlOnNats.open(), (opened) => opened.close());
    const registry = stack.use(await RealRegistry.start(`${fleet.directory}/r`));
    const repository = `${registry.host}/shop/api`;
    const digests: string[] = [];
    for (const [index, layer] of (await evolvingLayers("app", 4, 100_000, 100)).entries()) {
      digests.push((await registry.push(`shop/api:${index + 1}`, [layer])).digest);
    }
    const run = await pipelineFor(fleet, registry);
    await fleet.file(".docker/config.json", registry.authFile);

    await addDevice(fleet, "other-image", { image: `${repository}-docs:1` });
    await addDevice(fleet, "older-agent", {});
    assertEquals(await run(STEP), { code: EXIT.ok, out: "", err: "" });

    await addDevice(fleet, "cleaned-up", { image: `${repository}:0` });
    const withoutDeltas = await run(STEP);
    assertEquals([withoutDeltas.code, withoutDeltas.out], [EXIT.ok, ""], withoutDeltas.err);
    assertMatch(withoutDeltas.err, /^fleetctl: warning: .*:0, so devices that run it will pull the whole image\n$/);
    const unpushed = await run(`TAG=5\n${STEP}`);
    assertEquals(unpushed.code, EXIT.artifactRefused);
    assertStringIncludes(
      unpushed.err,
      `${repository}:5: the registry does not have that image (status 404); push it first`,
    );

    await addDevice(fleet, "pinned", { image: `${repository}@${digests[0]}` });
    await addDevice(fleet, "changing", { image: `${repository}:2`, nextImage: `${repository}:3` });
    await addDevice(fleet, "settled", { image: `${repository}:2` });
    const published = await run(STEP);
    assertEquals(published.code, EXIT.ok, published.err);
    assertMatch(published.out, /^FROM .*\napi:2 +\w+ +1\/1 .*\napi:3 +\w+ +1\/1 .*\napi@sha256:\w+ +\w+ +1\/1 .*\n$/);
    assertStringIncludes(published.err, `warning: the registry does not have ${repository}:0`);
    const absent = await run(STEP.replace("fleetctl image", "TMPDIR=$HOME/absent fleetctl image"));
    assertEquals(absent.code, EXIT.usage, absent.err);
    assertMatch(absent.err, /^fleetctl: Cannot use the temporary folder \S+\/absent: it does not exist; .*\n$/);

    await fleet.file(".docker/config.json", JSON.stringify({ credHelpers: { [registry.host]: "pass" } }));
    const refused = await run(STEP);
    assertEquals(refused.code, EXIT.refused);
    assertStringIncludes(refused.err, "fleetctl does not run credential helpers");
    assertNotMatch(refused.err, /--registry-auth-file/);
    const helped = await run(ASK_HELPER + STEP.replace(/--registry-auth-file \S+/, ""));
    assertEquals([helped.code, helped.out], [EXIT.ok, published.out], helped.err);
    const withoutLogin = await run(`${ASK_HELPER.replace("echo registry.example", "echo unknown")}echo continued`);
    assertEquals([withoutLogin.code, withoutLogin.out], [1, ""]);
  },
});
