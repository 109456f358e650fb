import { assertEquals } from "@std/assert";
import { decodeBytes } from "../../contracts/codec.ts";
import { TASK_PLAN_CHUNK_DEVICES_MAX, TASK_PLAN_MAX_BYTES } from "../../contracts/limits.ts";
import { taskLeftOut } from "../../contracts/task_plan.ts";
import { runId } from "../../tests/golden/task_documents.ts";
import { leftOutDevices, leftOutDocuments } from "./task_left_out.ts";
import type { LeftOutDevice } from "./task_targets.ts";

const NONCE = "8e3f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";

function devices(count: number, reason: string, from = 0): LeftOutDevice[] {
  return Array.from({ length: count }, (_, index) => ({ id: `d${from + index}`, isCanary: index % 2 === 0, reason }));
}

Deno.test({
  name: "leftOutDocuments(): every device in a document of its reason, and the first document last",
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
