/**
 * An {@link InProcessFleet} over a broker in memory.
 *
 * @module
 */
import { MemoryBroker } from "../fakes/memory_bus.ts";
import { InProcessFleet } from "./in_process_fleet.ts";

/** Runs a test in a world of its own, and ends the world. */
export async function withFleetInMemory(
  body: (world: InProcessFleet, broker: MemoryBroker) => Promise<void>,
): Promise<void> {
  const broker = new MemoryBroker();
  const world = await InProcessFleet.open({
    connect: () => Promise.resolve(broker.connect()),
    close: () => Promise.resolve(),
  });
  try {
    await body(world, broker);
  } finally {
    await world.close();
  }
}
