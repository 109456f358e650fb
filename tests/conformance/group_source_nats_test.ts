import { testGroupSources } from "./group_source.ts";
import { openNatsBusSubject } from "./nats_bus_subject.ts";

testGroupSources("NATS", openNatsBusSubject);
