/**
 * Image deltas between releases, with a real Podman and a real registry. An agent that cannot use a delta downloads the
 * whole layer, so no other test would notice a change of the format.
 *
 * @module
 */
import { assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { PodmanEngine } from "../../agent/podman/engine/podman_engine.ts";
import { createLogger } from "../../lib/log.ts";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { pushDeltas } from "../../testing/fleetctl/push_deltas.ts";
import { chunkLayers } from "../../testing/samples/bundler_chunks.ts";
import { evolvingLayers } from "../../testing/samples/layer_samples.ts";
import { findServer } from "../../testing/servers/artifacts/find_server.ts";
import { podmanMissing, PodmanService } from "../../testing/servers/podman/podman_service.ts";
import { RealRegistry } from "../../testing/servers/podman/real_registry.ts";
import { PREVIOUS_RELEASE, RELEASE_0_3_0, testWithRelease } from "./kept_releases.ts";

const TODAY = { PodmanEngine, pushDeltas };
const skip = findServer("docker-registry") === null ? "no docker-registry here" : await podmanMissing() ?? null;

/** What a release publishes deltas with, and what its agent pulls images with. */
async function codeOf(release: EarlierRelease): Promise<typeof TODAY> {
  return {
    ...await importFrom(release, "agent/podman/engine/podman_engine.ts"),
    ...await importFrom(release, "testing/fleetctl/push_deltas.ts"),
  };
}

/** Pushes one image for each layer, runs `publish`, and checks that an agent gets from the first to the last by a delta. */
async function assertDelta(
  agent: typeof TODAY,
  layers: readonly Uint8Array[],
  publish: (registry: RealRegistry) => Promise<unknown>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const podman = stack.adopt(await PodmanService.start(), (service) => service.close());
  const registry = stack.use(await RealRegistry.start(`${podman.directory}/r`));
  await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
  await podman.writeUserFile("auth.json", registry.authFile);
  await podman.writeUserFile("policy.json", JSON.stringify({ default: [{ type: "insecureAcceptAnything" }] }));
  for (const [index, layer] of layers.entries()) await registry.push(`app:${index + 1}`, [layer]);
  await publish(registry);

  let logged = "";
  const log = createLogger({ sink: (line) => logged += line, format: "json" });
  const engine = new agent.PodmanEngine(podman.socket, { downloads: { ...podman.downloads, log } });
  const pull = (tag: number) => engine.imageStore.pull(`${registry.host}/app:${tag}`, AbortSignal.timeout(120_000));
  await pull(1);
  await pull(layers.length);
  assertStringIncludes(logged, "pulled an image with deltas");
  const loggedNumber = (field: string) => Number(new RegExp(`"${field}":(\\d+)`).exec(logged)?.[1]);
  assertLess(loggedNumber("downloadedBytes"), loggedNumber("savedBytes") / 4);
}

testWithRelease("its agent uses today's deltas, also for renamed files", async (release) => {
  const layers = await chunkLayers(50);
  await assertDelta(await codeOf(release), layers, (registry) => pushDeltas(registry, "app:2", "1"));
}, { skip });

testWithRelease("today's agent uses the deltas that it published", async (release) => {
  const earlier = await codeOf(release);
  const layers = await evolvingLayers("app", 2, 100_000, 100);
  await assertDelta(TODAY, layers, (registry) => earlier.pushDeltas(registry, "app:2", "1"));
}, { only: [RELEASE_0_3_0, PREVIOUS_RELEASE], skip });

testWithRelease("today's fleetctl keeps the deltas that it published, and adds others", async (release) => {
  const earlier = await codeOf(release);
  await assertDelta(TODAY, await evolvingLayers("app", 3, 100_000, 100), async (registry) => {
    await earlier.pushDeltas(registry, "app:3", "1");
    assertEquals((await pushDeltas(registry, "app:3", "2")).map(({ deltas }) => deltas), [1]);
  });
}, { only: [RELEASE_0_3_0, PREVIOUS_RELEASE], skip });
