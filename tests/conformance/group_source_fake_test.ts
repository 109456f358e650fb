import { testGroupSources } from "./group_source.ts";
import { openMemoryBusSubject } from "./memory_bus_subject.ts";

testGroupSources("memory", openMemoryBusSubject);
