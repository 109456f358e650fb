/** The anonymous volume of a container that an earlier agent created. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { nameOf } from "../../testing/builds/earlier_release.ts";
import { IMAGE } from "../../testing/samples/workload_samples.ts";
import { FIRST_RELEASE, PREVIOUS_RELEASE, testWithRelease } from "./kept_releases.ts";
import { MixedFleet } from "./mixed_fleet.ts";

testWithRelease(
  "an upgraded agent passes an image's volume on, and the previous agent accepts the new container",
  async ({ programs: { "fleet-agent": earlier }, name, version }) => {
    await using mixed = await MixedFleet.start({ devices: { "device-1": { agent: { version, path: earlier.path } } } });
    const [engine] = mixed.engines.values();
    assert(engine !== undefined);
    engine.declared.set(IMAGE, ["/data"]);
    const state = () => engine.all.map(({ id }) => ({ id, volumes: engine.volumesOf(id) }));
    await mixed.place();
    const [before] = state();
    await mixed.release({ version: "1.2.0" });
    assertEquals(await mixed.ends("1.2.0"), ["complete"]);
    await mixed.place(2);
    const after = state();
    assertNotEquals(after[0]?.id, before?.id);
    assertEquals([after[0]?.volumes, engine.volumes.size], [before?.volumes, 1]);
    if (name !== nameOf(PREVIOUS_RELEASE)) return;
    await mixed.releaseProgram(version, earlier);
    assertEquals(await mixed.ends(version), ["complete"]);
    assertEquals(state(), after);
  },
  { only: [FIRST_RELEASE, PREVIOUS_RELEASE] },
);
