import { testBus } from "./bus.ts";
import { openNatsBusSubject } from "./nats_bus_subject.ts";

testBus("bus over NATS", openNatsBusSubject);
