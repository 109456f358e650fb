import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { testResourceStore } from "./resource_store.ts";
import { embeddedSubject } from "../../testing/conformance/store_subject.ts";

testResourceStore("embedded store in memory", async () => {
  const bus = new MemoryBroker().connect();
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  return await embeddedSubject(bus, () => bus.close());
});
