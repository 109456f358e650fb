import { assertEquals } from "@std/assert";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import type { PodmanAnswer, PodmanRequest } from "../api/podman_http.ts";
import { withCounters } from "./usage_counters.ts";

const REFUSALS: Record<string, PodmanAnswer> = {
  "4.3": { status: 200, body: '{"Error":{},"Stats":null}' },
  "5.4": { status: 404, body: '{"cause":"container is stopped","message":"container is stopped","response":404}' },
};

for (const [version, refusal] of Object.entries(REFUSALS)) {
  Deno.test(`a container that Podman ${version} cannot measure hides no other, and 0 bytes count as unknown`, async () => {
    const engine = new FakeEngine();
    engine.add({ name: "exiting" });
    const id = engine.add({ name: "old" });
    // A year of CPU time is beyond the safe integers in ns.
    const Stats = [{ ContainerID: id, CPUNano: 3e16, SystemNano: 1.8e18, MemUsage: 0, MemLimit: 4_096 }];
    const ask = ({ query }: PodmanRequest) =>
      Promise.resolve(query?.containers === id ? { status: 200, body: JSON.stringify({ Stats }) } : refusal);
    const found = await withCounters({ ask }, engine.all);
    assertEquals(found.map(({ cpu, memoryBytes, name }) => [name, cpu, memoryBytes]), [
      ["exiting", undefined, undefined],
      ["old", { usedMs: 3e10, atMs: 1.8e12 }, undefined],
    ]);
  });
}
