import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { device } from "../../testing/samples/fleet_documents.ts";
import { CONDITIONS_MAX, RESOURCE_NAME_MAX_CHARS } from "../core/limits.ts";
import { condition, conditions, IDENTITY_ANNOTATION, storedMetadata } from "./resource.ts";
import { pure } from "../../testing/pure.ts";

const [ready] = device.status.conditions;

pure("metadata and conditions validate every field", () => {
  const annotations = { [IDENTITY_ANNOTATION]: `web/${device.metadata.uid}/-2` };
  assertStrictDecoder(storedMetadata, { ...device.metadata, annotations });
  assertStrictDecoder(condition, ready);
});

pure("metadata limits names, and checks the format of uid and generation", () => {
  const named = (chars: number) => ({ ...device.metadata, name: "n".repeat(chars) });
  for (const chars of [1, RESOURCE_NAME_MAX_CHARS - 1, RESOURCE_NAME_MAX_CHARS]) storedMetadata(named(chars), "");
  assertRejected(storedMetadata, named(RESOURCE_NAME_MAX_CHARS + 1), "name");
  assertRejected(storedMetadata, { ...device.metadata, uid: "1" }, "uid");
  assertRejected(storedMetadata, { ...device.metadata, generation: 0 }, "generation");
});

pure("conditions are limited in number, and their status is one of three values", () => {
  for (const count of [0, CONDITIONS_MAX - 1, CONDITIONS_MAX]) conditions(Array(count).fill(ready), "");
  assertRejected(conditions, Array(CONDITIONS_MAX + 1).fill(ready), "");
  for (const status of ["True", "False", "Unknown"]) condition({ ...ready, status }, "");
  for (const status of ["true", "", true]) assertRejected(condition, { ...ready, status }, "status");
});
