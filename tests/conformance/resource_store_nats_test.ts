import { openNatsStoreSubject } from "./nats_bus_subject.ts";
import { testResourceStore } from "./resource_store.ts";

testResourceStore("embedded store on NATS", () => openNatsStoreSubject());
