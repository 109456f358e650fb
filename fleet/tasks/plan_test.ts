import { assert, assertEquals, assertLessOrEqual, assertThrows } from "@std/assert";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { FLEET_SIZE_MAX, TASK_PLAN_CHUNK_DEVICES_MAX, TASK_PLAN_MAX_BYTES } from "../../contracts/core/limits.ts";
import { deploymentBaseline, taskLeftOut, taskPlanManifest } from "../../contracts/tasks/task_run.ts";
import { runId } from "../../testing/samples/task_documents.ts";
import { taskRun } from "../../testing/samples/task_samples.ts";
import type { LeftOutDevice, TaskPlan } from "../ports/fleet_access.ts";
import { leftOutDevices, leftOutDocuments, type PlanDocuments, planDocuments, PlanReader } from "./plan.ts";
import { pure } from "../../testing/pure.ts";

const RUN = "7d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
const NONCE = "8e3f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
const ids = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}${String(index).padStart(6, "0")}`);

function documentsOf(canaries: readonly string[], others: readonly string[]): PlanDocuments {
  const targets = { canaries, others, incapable: 2 };
  return planDocuments({ run: taskRun({ uid: RUN }), nonce: NONCE, targets, createdAtMs: 1_000, expiresAtMs: 61_000 });
}

function readBack({ chunks, manifest }: PlanDocuments): TaskPlan {
  const reader = new PlanReader(manifest);
  assertEquals(reader.keys, chunks.map(({ key }) => key));
  for (const { bytes } of chunks) reader.add(bytes);
  return reader.plan();
}

pure("the baseline of the largest fleet fits into documents that its manifest counts", () => {
  const canaries = ids("c".repeat(57), FLEET_SIZE_MAX);
  const baseline = [{ deploymentId: RUN, name: "web", canaries }];
  const targets = { canaries, others: [], incapable: 0 };
  const input = { run: taskRun({ uid: RUN }), nonce: NONCE, targets, baseline, createdAtMs: 0, expiresAtMs: 60_000 };
  const { chunks, manifest } = planDocuments(input);
  const parts = chunks.slice(manifest.chunks.length).map(({ bytes }) =>
    decodeBytes(deploymentBaseline, bytes, TASK_PLAN_MAX_BYTES)
  );
  assertEquals([parts.length, parts.flatMap((part) => part.canaries)], [manifest.baselineParts, canaries]);
});

pure("a plan round-trips at every chunk boundary", () => {
  const size = TASK_PLAN_CHUNK_DEVICES_MAX;
  const cases: [canaries: number, others: number][] = [
    [0, 1],
    [1, 0],
    [1, 2],
    [0, size],
    [0, size + 1],
    [size, size],
    [size - 1, size + 2],
    [size + 1, 3],
    [3, 2 * size],
  ];
  for (const [canaries, others] of cases) {
    const documents = documentsOf(ids("c", canaries), ids("d", others));
    const plan = readBack(documents);
    assertEquals([plan.canaries, plan.others], [ids("c", canaries), ids("d", others)], `${canaries}, ${others}`);
    assertEquals(documents.chunks.length, Math.ceil((canaries + others) / size));
    assertEquals(taskPlanManifest(documents.manifest, ""), documents.manifest);
    const { targets, expiresAt } = plan.manifest;
    assertEquals([targets, plan.manifest.canaries, expiresAt], [
      canaries + others,
      canaries,
      "1970-01-01T00:01:01.000Z",
    ]);
  }
});

pure("the largest plan has the most chunks, and each fits its bound", () => {
  const longest = Array.from({ length: FLEET_SIZE_MAX }, (_, index) => `${index}`.padStart(63, "d"));
  const { chunks, manifest } = documentsOf([], longest);
  assertEquals(manifest.chunks.length, FLEET_SIZE_MAX / TASK_PLAN_CHUNK_DEVICES_MAX);
  for (const { bytes } of chunks) assertLessOrEqual(bytes.byteLength, TASK_PLAN_MAX_BYTES);
  assertEquals(taskPlanManifest(manifest, "").targets, FLEET_SIZE_MAX);
});

pure("a plan is lost if a chunk is missing, altered or from another run", () => {
  const { chunks: [chunk], manifest } = documentsOf(["c1"], ["d1", "d2"]);
  assert(chunk !== undefined);
  const foreign = documentsOf(["c1"], ["d1", "d3"]).chunks[0]?.bytes ?? null;
  const cut = chunk.bytes.subarray(0, 20);
  for (const bytes of [null, foreign, cut, new Uint8Array(0)]) {
    const reader = new PlanReader(manifest);
    assertEquals(assertThrows(() => reader.add(bytes), FleetError).code, "E_TASK_PLAN_LOST");
  }
  for (const counted of [{ targets: 4 }, { canaries: 0 }]) {
    const reader = new PlanReader({ ...manifest, ...counted });
    reader.add(chunk.bytes);
    assertEquals(assertThrows(() => reader.plan(), FleetError).code, "E_TASK_PLAN_LOST");
  }
  assertEquals(
    assertThrows(() => new PlanReader(manifest).plan(), FleetError).message,
    "Cannot read the frozen plan: its chunks do not match the manifest's device counts",
  );
});

pure("a loaded plan reuses the ID strings that are already in memory", () => {
  const { chunks: [chunk], manifest } = documentsOf([], ["d1", "d2"]);
  const shared = new Map([["d1", "d1"], ["d2", "d2"]]);
  const reader = new PlanReader(manifest);
  const asked: string[] = [];
  reader.add(chunk?.bytes ?? null, (id) => {
    asked.push(id);
    return shared.get(id) ?? id;
  });
  assertEquals([asked, reader.plan().others], [["d1", "d2"], ["d1", "d2"]]);
});

function devices(count: number, reason: string, from = 0): LeftOutDevice[] {
  return Array.from({ length: count }, (_, index) => ({ id: `d${from + index}`, isCanary: index % 2 === 0, reason }));
}

Deno.test({
  name: "leftOutDocuments() groups devices by reason, and puts the first document last",
  permissions: "none",
  fn() {
    const old = devices(TASK_PLAN_CHUNK_DEVICES_MAX + 1, "UpdaterTooOld");
    const all = [...old, ...devices(1, "NoDeviceInfo", 5_000)];
    for (const isPlanned of [true, false]) {
      const documents = leftOutDocuments({ runId, nonce: NONCE, isPlanned }, all);
      assertEquals(documents.map(({ key }) => key), [
        `${runId}.${NONCE}.left-out.2`,
        `${runId}.${NONCE}.left-out.1`,
        isPlanned ? `${runId}.${NONCE}.left-out.0` : `${runId}.left-out`,
      ]);
      const read = documents.toReversed().map(({ bytes }) => decodeBytes(taskLeftOut, bytes, TASK_PLAN_MAX_BYTES));
      assertEquals(read.map(({ documents, index }) => [index, documents]), [[0, 3], [1, 3], [2, 3]]);
      const byId = (a: LeftOutDevice, b: LeftOutDevice) => a.id < b.id ? -1 : 1;
      assertEquals(read.flatMap(leftOutDevices).sort(byId), all.toSorted(byId));
    }
    assertEquals(leftOutDocuments({ runId, nonce: NONCE, isPlanned: true }, []), []);
  },
});
