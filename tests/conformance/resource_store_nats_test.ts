import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { connectAdminBus } from "../../lib/bus/admin/admin_bus.ts";
import { startNatsServer } from "../../testing/servers/nats/nats_server.ts";
import { testResourceStore } from "./resource_store.ts";
import { embeddedSubject } from "../../testing/conformance/store_subject.ts";

testResourceStore("embedded store on NATS", async () => {
  const server = await startNatsServer();
  const bus = await connectAdminBus({ servers: [server.url], name: "resource-store-test", auth: { kind: "none" } });
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  return await embeddedSubject(bus, async () => {
    await bus.close();
    await server.stop();
  });
});
