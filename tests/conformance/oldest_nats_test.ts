import { findOldestServer } from "../../testing/servers/nats/find_nats_server.ts";
import { startNatsServer } from "../../testing/servers/nats/nats_server.ts";
import { testBus } from "./bus.ts";
import { testGroupSources } from "./group_source.ts";
import { openNatsBusSubject, openNatsStoreSubject } from "./nats_bus_subject.ts";
import { testResourceStore } from "./resource_store.ts";

const program = await findOldestServer();

if (program === null) {
  Deno.test.ignore("the suites pass on NATS 2.10 (skipped: no nats-server 2.10 here, see ./dev setup --all)", () => {});
} else {
  const start = () => startNatsServer({ program });
  testBus("bus over NATS 2.10", () => openNatsBusSubject(start));
  testGroupSources("NATS 2.10", () => openNatsBusSubject(start));
  testResourceStore("embedded store on NATS 2.10", () => openNatsStoreSubject(start));
}
