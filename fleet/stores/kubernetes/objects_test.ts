import { assert, assertEquals } from "@std/assert";
import { LABELS_MAX } from "../../../contracts/core/limits.ts";
import { storeChangeOf } from "./objects.ts";

Deno.test("a device with too many labels is unreadable, and keeps them for its correction", () => {
  const labels = Object.fromEntries(Array.from({ length: LABELS_MAX }, (_, index) => [`l${index}`, "x"]));
  const metadata = {
    name: "d1",
    uid: "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11",
    resourceVersion: "7",
    generation: 1,
    creationTimestamp: "2026-06-01T00:00:00Z",
    labels,
  };
  const change = storeChangeOf("Device", { metadata });
  assert(change.kind === "malformed");
  assertEquals(change.remains?.metadata.labels, { ...labels, "device-id": "d1" });
});
