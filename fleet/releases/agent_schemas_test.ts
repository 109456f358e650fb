import { assertEquals } from "@std/assert";
import { DESIRED_ENTRY_SCHEMA_NEWEST as NEWEST } from "../../contracts/deployments/entry_schema.ts";
import { type DeviceStatus, EARLIER_AGENTS_MAX } from "../../contracts/membership/device_resource.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { AgentSchemas, isTooOldFor, withEarlierAgents } from "./agent_schemas.ts";

const OLDER = NEWEST - 1;

function running(agentVersion: string, schema: number): DeviceStatus {
  return sampleDeviceStatus({ agentVersion, workloads: { enabled: true, schema } });
}

/** The status of a device that has run these agents in turn. */
function after(...statuses: DeviceStatus[]): DeviceStatus {
  return statuses.reduce((previous, status) => withEarlierAgents(status, previous));
}

Deno.test("a version's schema is known from reports alone, also after every device has left that version", () => {
  const schemas = new AgentSchemas();
  const old = running("9.0.0", OLDER);
  const upgraded = after(old, running("1.0.0", NEWEST), running("1.0.0", NEWEST), running("1.1.0", NEWEST));
  const known = () => ["9.0.0", "1.0.0", "0.1.0"].map((version) => schemas.of(version));
  schemas.replace(undefined, old);
  assertEquals(known(), [OLDER, undefined, undefined]);
  schemas.replace(old, upgraded);
  assertEquals(known(), [OLDER, undefined, undefined]);
  schemas.replace(upgraded, undefined);
  assertEquals(known(), [undefined, undefined, undefined]);
});

Deno.test("a device's status lists only its last earlier agents, each once", () => {
  const versions = ["1", "2", "3", "4", "5", "4", "6"].map((major) => `${major}.0.0`);
  const { earlierAgents = [] } = after(...versions.map((version) => running(version, OLDER)));
  assertEquals(earlierAgents.map(({ version }) => version), ["2.0.0", "3.0.0", "5.0.0", "4.0.0"]);
  assertEquals(earlierAgents.length, EARLIER_AGENTS_MAX);
});

Deno.test("a release is too old only if it is known to read less than the device needs and has", () => {
  const agent = { enabled: true, schema: NEWEST };
  assertEquals(isTooOldFor(agent, NEWEST, OLDER), true);
  assertEquals(isTooOldFor({ ...agent, schemaInUse: NEWEST }, 1, OLDER), true, "the device still runs the workload");
  assertEquals(isTooOldFor(agent, OLDER, OLDER), false);
  assertEquals(isTooOldFor(agent, NEWEST, undefined), false, "nothing is known of the version");
  assertEquals(isTooOldFor({ ...agent, schema: OLDER }, NEWEST, OLDER), false, "the present agent is no better");
  assertEquals(isTooOldFor({ ...agent, enabled: false }, NEWEST, OLDER), false, "the device runs no containers");
});
