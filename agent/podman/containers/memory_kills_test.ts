import { assertEquals } from "@std/assert";
import { memoryVerdict } from "./memory_kills.ts";

Deno.test("a failure is blamed on memory only as far as the evidence goes", () => {
  const verdicts = (isMarked: boolean, hasLimit: boolean, canMark: boolean) =>
    [137, 1, undefined].map((code) => memoryVerdict({ isMarked, hasLimit, canMark }, code));
  assertEquals(verdicts(true, false, true), ["likely", undefined, "likely"]);
  assertEquals(verdicts(false, true, true), ["likely", undefined, undefined]);
  assertEquals(verdicts(false, true, false), ["likely", undefined, "possible"]);
  assertEquals(verdicts(false, false, false), [undefined, undefined, undefined]);
});
