/**
 * The world of the conformance suites in memory.
 *
 * @module
 */
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import type { BusSubject } from "../../testing/conformance/bus_subject.ts";

/** Makes a broker and connects to it. */
export function openMemoryBusSubject({ skipsReplaced = false } = {}): Promise<BusSubject> {
  const broker = new MemoryBroker();
  const bus = broker.connect();
  bus.skipsReplaced = skipsReplaced;
  return Promise.resolve({
    bus,
    connectDevice: () => Promise.resolve(broker.connect()),
    deleteBucket: (name) => Promise.resolve(broker.deleteBucket(name)),
    beginOutage: () => Promise.resolve(bus.disconnect()),
    endOutage: () => Promise.resolve(bus.reconnect()),
    close: () => bus.close(),
  });
}
