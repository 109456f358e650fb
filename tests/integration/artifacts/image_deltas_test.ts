/** `fleetctl image push-deltas` with a real registry. */
import { assertEquals, assertLess, assertMatch, assertStringIncludes } from "@std/assert";
import { EXIT } from "../../../fleetctl/errors.ts";
import { pushDeltas, registryFlags } from "../../../testing/fleetctl/push_deltas.ts";
import { fails, fleetctl } from "../../../testing/fleetctl/run_command.ts";
import { evolvingLayers } from "../../../testing/samples/layer_samples.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

testWith(
  "docker-registry",
  "image push-deltas publishes what pays, for each architecture and older image",
  async () => {
    await using temp = await tempFolder();
    await using registry = await RealRegistry.start(`${temp.dir}/r`, "127.0.0.1", true);
    const digests: string[] = [];
    for (const [index, layer] of (await evolvingLayers("app", 3, 100_000, 1_000)).entries()) {
      const unrelated = await evolvingLayers("data", 1, 20_000, 0);
      const options = { isIndexed: true, isZstd: index === 0, format: index === 1 ? "docker" : "oci" } as const;
      digests.push((await registry.push(`app:${index + 1}`, [layer, ...unrelated], options)).digest);
    }
    const updates = await pushDeltas(registry, "app:3", "2", digests[0] ?? "");
    const counts = updates.map(({ architecture, deltas, layers }) => [architecture === "riscv64", deltas, layers]);
    assertEquals(counts, [[true, 1, 1], [true, 1, 1], [false, 1, 2], [false, 1, 2]]);
    for (const { deltaBytes, plainBytes } of updates) assertLess(99_000, plainBytes - deltaBytes);
    assertEquals(await pushDeltas(registry, "app:3", "2", digests[0] ?? ""), updates);

    const command = `image push-deltas ${registry.host}/app:3 ${await registryFlags(registry, temp.dir)}`;
    const { err, out } = await fleetctl(`${command} --from 2 --from 3`);
    assertMatch(out, /^FROM +ARCH +DELTAS +PLAIN +NOW +SAVED\napp:2 +riscv64 +1\/1 .*\napp:3 +riscv64 +0\/0 /);
    assertStringIncludes(err, "has no delta, because a delta would save little");
    assertStringIncludes(err, "signature policy");
    const cleanedUp = await fleetctl(`${command} --from 9 --from 2 -o json`);
    assertEquals([cleanedUp.code, JSON.parse(cleanedUp.out).missing], [EXIT.ok, [`${registry.host}/app:9`]]);
    assertStringIncludes(cleanedUp.err, `warning: the registry does not have ${registry.host}/app:9`);
    await fails(`${command} --from 8 --from 9`, EXIT.artifactRefused, `app:8 or ${registry.host}/app:9 (status 404)`);
    await fails(`${command.replace("app:3", "app:9")} --from 2`, EXIT.artifactRefused, "app:9", "404");
    await fails(
      `${command} --from localhost:${registry.link.port}/app:1`,
      EXIT.usage,
      "must be in the new image's registry",
    );
    await fails(`${command} --from 2 --registry-user stranger`, EXIT.refused, "refuses this login");
    await fails(`image push-deltas ${registry.host}/app --from 2`, EXIT.usage, "neither a tag nor a digest");
  },
);
