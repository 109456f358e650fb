import { assertEquals } from "@std/assert";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { operatorInfo } from "../../contracts/resources/operator_info.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { siteWith } from "../../testing/samples/checkout_samples.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { ownFields, PREVIOUS_FIELDS, unknownField } from "./known_fields.ts";

const without = (field: string) => ({
  ...ownFields(),
  specFields: ownFields().specFields.filter((known) => known !== field),
});

Deno.test("the operator's fields fit its record, and include all of the previous release's", () => {
  const record = { version: "1.0.0", form: "script", ...ownFields() };
  assertEquals(decodeBytes(operatorInfo, bytesOf(record), DEVICE_DOCUMENT_MAX_BYTES), record);
  assertEquals(PREVIOUS_FIELDS.specFields.filter((field) => !record.specFields.includes(field)), []);
});

Deno.test("unknownField() names the part of a workload that needs a newer entry schema", () => {
  const find = (fields: object, entrySchema: number) => {
    const containers = [{ name: "a", image: "a" }, { name: "b", image: "b", ...fields }];
    return unknownField("FleetDeployment", { podmanV0: { containers } }, { ...ownFields(), entrySchema });
  };
  const container = "spec.podmanV0.containers[1]";
  assertEquals([5, 6, 7].map((schema) => find({ init: true }, schema)), [`${container}.init`, undefined, undefined]);
  assertEquals(find({ init: false }, 5), undefined);
  assertEquals(find({ volumes: [siteWith({})] }, 5), `${container}.volumes[0].checkout`);
  const single = { volumes: [{ ...siteWith({ "/a": "" }), file: "/a" }] };
  assertEquals([6, 7].map((schema) => find(single, schema)), [`${container}.volumes[0].file`, undefined]);
  assertEquals(find({ devices: [{ source: "/dev/a:b" }] }, 4), `${container}.devices[0].source`);
});

Deno.test("unknownField() names any other field that the operator does not list, unless it has its default", () => {
  const { spec } = release({ name: "x" });
  assertEquals(unknownField("AgentRelease", spec, ownFields()), undefined);
  assertEquals(unknownField("AgentRelease", spec, without("AgentRelease.artifacts.url")), "spec.artifacts[0].url");
  const find = (priority?: number) => unknownField("AgentRelease", { priority }, without("AgentRelease.priority"));
  assertEquals([find(), find(0), find(1)], [undefined, undefined, "spec.priority"]);
  const labeled = { targetSelector: { matchLabels: { site: "lab" } } };
  assertEquals(unknownField("TaskRun", labeled, PREVIOUS_FIELDS), undefined);
});
