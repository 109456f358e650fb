import { assertEquals, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../contracts/buckets.ts";
import { STABLE_VERSIONS_PREFIX } from "../contracts/history/stable_versions.ts";
import { OPERATOR_INFO_KEY } from "../contracts/resources/operator_info.ts";
import { versionOf } from "../fleet/history/content.ts";
import { ownFields, PREVIOUS_FIELDS } from "../fleet/resources/known_fields.ts";
import { bytesOf } from "../testing/bytes.ts";
import { MemoryFleet } from "../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../testing/fleetctl/memory_fleetctl.ts";
import { deployment } from "../testing/samples/operator_samples.ts";
import { EXIT } from "./errors.ts";

const TOO_OLD = "fleet-operator 1.2.3 is too old for this setting; upgrade fleet-operator, and on Kubernetes its CRDs";
const INIT_REFUSED = `fleetdeployment/web: spec.podmanV0.containers[0].init: ${TOO_OLD}`;

function manifest(name: string, fields = {}) {
  const podmanV0 = { containers: [{ name: "app", image: "localhost/a:1", ...fields }] };
  return { ...deployment({ name, podmanV0 }), metadata: { name } };
}

async function open() {
  const fleet = await MemoryFleet.open();
  const run = (line: string, input = new Uint8Array()) =>
    runLine(fleet, line, { readInput: () => Promise.resolve(input) });
  return {
    fleet,
    run,
    record: (fields: object) =>
      fleet.reportAt(BUCKETS.resources, OPERATOR_INFO_KEY, { version: "1.2.3", form: "script", ...fields }, 0),
    apply: (items: object[], flags = "") =>
      run(`apply -f - ${flags}`.trim(), new Uint8Array(bytesOf({ apiVersion: "v1", kind: "List", items }))),
  };
}

Deno.test("apply stores nothing if the operator would drop a field of any document", async () => {
  const { apply, fleet, record } = await open();
  const items = [manifest("first"), manifest("web", { init: true })];
  await record({ entrySchema: 5 });
  for (const flags of ["--dry-run", ""]) {
    const { code, err } = await apply(items, flags);
    // No hint follows, since only an upgrade helps.
    assertEquals([code, err], [EXIT.conflict, `fleetctl: Cannot apply ${INIT_REFUSED}\n`]);
  }
  assertEquals(await fleet.store.list("FleetDeployment"), []);
  // The record of 0.5.0 names no schema.
  await record({});
  assertEquals((await apply(items)).code, EXIT.ok);
});

Deno.test("import and undo refuse a field that the operator would drop, also in a dry run", async () => {
  const { apply, fleet, record, run } = await open();
  await apply([manifest("web", { init: true })]);
  const exported = new TextEncoder().encode((await run("export")).out);
  await apply([manifest("web")]);
  const { podmanV0 } = manifest("web", { init: true }).spec;
  const versions = [{ digest: versionOf({ podmanV0 }), generation: 1, podmanV0 }];
  const stable = { schema: 1, uid: await fleet.uidOf("web"), versions };
  await fleet.reportAt(BUCKETS.releaseRollout, `${STABLE_VERSIONS_PREFIX.FleetDeployment}web`, stable, 0);
  await record({ entrySchema: 5 });
  for (const flag of ["--dry-run", "--yes"]) {
    assertStringIncludes((await run(`import -f - ${flag}`, exported)).err, `Cannot import ${INIT_REFUSED}`);
    assertStringIncludes((await run(`deployment undo web ${flag}`)).err, `Cannot undo ${INIT_REFUSED}`);
  }
  assertEquals((await fleet.store.get("FleetDeployment", "web"))?.metadata.generation, 2);
});

Deno.test("no other command stores such a field, but a resource that has one can still be paused", async () => {
  const { apply, fleet, record, run } = await open();
  await fleet.device("d1", ["edge"]);
  await apply([manifest("web", { init: true })]);
  await record({
    entrySchema: 5,
    specFields: ownFields().specFields.filter((field) => !/metered|Run.reboot/.test(field)),
  });
  assertStringIncludes((await run("device meter d1")).err, `Cannot store device/d1: spec.metered: ${TOO_OLD}`);
  assertStringIncludes((await run("task run r --group edge --reboot --yes")).err, `spec.rebootV1: ${TOO_OLD}`);
  assertEquals(await fleet.store.list("TaskRun"), []);
  assertEquals((await run("deployment pause web")).code, EXIT.ok);
});

Deno.test("if the operator is unknown, apply stores the manifest, and warns only of a field new to this release", async () => {
  const { entrySchema } = PREVIOUS_FIELDS;
  for (const isUnreadable of [false, true]) {
    const { apply, record } = await open();
    if (isUnreadable) await record({ version: 7 });
    assertNotMatch((await apply([manifest("web", { init: true })])).err, /operator/);
    try {
      Object.assign(PREVIOUS_FIELDS, { entrySchema: 5 });
      const { code, err } = await apply([manifest("new", { init: true })]);
      assertEquals(code, EXIT.ok);
      assertStringIncludes(err, "version is unknown; if it does not know spec.podmanV0.containers[0].init of");
    } finally {
      Object.assign(PREVIOUS_FIELDS, { entrySchema });
    }
  }
});
