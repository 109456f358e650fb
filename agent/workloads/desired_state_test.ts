import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/core/limits.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { DEVICE_ID, STARTED_AT, uuidOf } from "../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument } from "../../testing/samples/workload_samples.ts";
import {
  applySnapshot,
  type DesiredState,
  NO_DESIRED_STATE,
  readSnapshot,
  type SnapshotValue,
} from "./desired_state.ts";

function entry(deploymentId: string, generation = 1): SnapshotValue {
  return { key: `${DEVICE_ID}.${deploymentId}`, value: bytesOf({ schema: 1, deploymentId, name: "web", generation }) };
}

function generation(number: number, entries: number): SnapshotValue {
  const value = bytesOf({ schema: 1, generation: number, entries, updatedAt: STARTED_AT });
  return { key: `${DEVICE_ID}._generation`, value };
}

const apply = (desiredState: DesiredState, ...values: SnapshotValue[]) =>
  applySnapshot(desiredState, readSnapshot(DEVICE_ID, values));
const A = uuidOf(1);
const B = uuidOf(2);
const BOTH = apply(NO_DESIRED_STATE, entry(A), entry(B), generation(5, 2)).desiredState;

Deno.test("applySnapshot() adds, changes and removes workloads to match a complete snapshot", () => {
  const change = apply(BOTH, entry(A, 2), entry(uuidOf(3)), generation(6, 2));
  assertEquals(change.added, [uuidOf(3)]);
  assertEquals(change.changed, [A]);
  assertEquals(change.removed, [B]);
  assertEquals(change.incomplete, undefined);
  assertEquals([...change.desiredState.entries.keys()], [A, uuidOf(3)]);
  assertEquals(change.desiredState.generation, 6);
});

Deno.test("applySnapshot() removes everything when the generation says that nothing is desired", () => {
  assertEquals(apply(BOTH, generation(6, 0)).removed, [A, B]);
});

Deno.test("applySnapshot() removes nothing without a generation, as in an emptied or recreated bucket", () => {
  const change = apply(BOTH);
  assertEquals([change.removed, change.kept], [[], [A, B]]);
  assertEquals(change.desiredState, { ...BOTH, whole: false });
  assertEquals(change.incomplete, "the device's generation is missing or unreadable");
});

Deno.test("applySnapshot() still adds and changes without the generation", () => {
  const change = apply(BOTH, entry(A, 2), entry(uuidOf(3)));
  assertEquals([change.added, change.changed, change.removed, change.kept], [[uuidOf(3)], [A], [], [B]]);
  assertEquals(change.desiredState.entries.size, 3);
});

Deno.test("applySnapshot() removes nothing when the generation's entry count differs", () => {
  for (const count of [0, 2]) {
    const change = apply(BOTH, entry(A), generation(6, count));
    assertEquals([change.removed, change.kept], [[], [B]]);
    // What proved nothing must not raise the bar for the next complete one.
    assertEquals(change.desiredState.generation, 5);
  }
});

Deno.test("applySnapshot() removes nothing for an older generation, as after a restore", () => {
  assertEquals(apply(BOTH, entry(A), generation(4, 1)).removed, []);
  assertEquals(apply(BOTH, entry(A), generation(5, 1)).removed, [B]);
});

Deno.test("applySnapshot() keeps the workload of an entry that cannot be read, and counts it", () => {
  const broken = { key: `${DEVICE_ID}.${B}`, value: bytesOf({ schema: 1 }) };
  const change = apply(BOTH, entry(A), broken, generation(6, 2));
  assertEquals([change.removed, change.kept, change.incomplete], [[], [B], undefined]);
});

Deno.test("readSnapshot() rejects an entry whose key names another deployment", () => {
  const swapped = { key: `${DEVICE_ID}.${B}`, value: entry(A).value };
  const { entries, unreadable } = readSnapshot(DEVICE_ID, [swapped]);
  assertEquals(entries.size, 0);
  assertEquals(unreadable.get(B), `deploymentId: is ${A}, the key says ${B}`);
});

Deno.test("readSnapshot() treats an unreadable generation as missing", () => {
  const snapshot = readSnapshot(DEVICE_ID, [{ key: `${DEVICE_ID}._generation`, value: bytesOf("x") }]);
  assertEquals([snapshot.generation, snapshot.unreadable.size], [null, 0]);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`readSnapshot() applies its limit to ${DESIRED_ENTRIES_MAX + extra} entries`, () => {
    const values = Array.from({ length: DESIRED_ENTRIES_MAX + extra }, (_, index) => ({
      key: `${DEVICE_ID}.${index}`,
      value: bytesOf("unreadable counts too"),
    }));
    const read = () => readSnapshot(DEVICE_ID, [...values, generation(1, 1)]);
    if (extra <= 0) assertEquals(read().unreadable.size, DESIRED_ENTRIES_MAX + extra);
    else assertEquals(assertThrows(read, FleetError).code, "E_DESIRED_TOO_MANY");
  });
}

Deno.test("applySnapshot() needs no generation to drop a deployment whose name another one has taken", () => {
  const sign = (digit: number, more = {}) => ({
    key: `${DEVICE_ID}.${uuidOf(digit)}`,
    value: bytesOf({ ...entryDocument(digit, [containerOf("app")], 1, "sign"), ...more }),
  });
  const before = apply(NO_DESIRED_STATE, entry(A), sign(2), generation(5, 2)).desiredState;
  const { kept, removed } = apply(before, sign(3));
  assertEquals([removed, kept], [[B], [A]]);
  assertEquals(apply(before, sign(2), sign(3)).removed, []);
  // An entry that runs nothing is no replacement.
  assertEquals(apply(before, sign(3, { schema: 99 })).removed, []);
});
