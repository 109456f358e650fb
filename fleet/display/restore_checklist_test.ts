import { assertEquals, assertMatch } from "@std/assert";
import { FORGOTTEN_DATA, FORGOTTEN_DISK, FORGOTTEN_FILES } from "./restore_checklist.ts";

Deno.test("each checklist starts with its revocations", () => {
  for (const list of [FORGOTTEN_DATA, FORGOTTEN_FILES, FORGOTTEN_DISK]) {
    const revocations = list.filter((line) => line.startsWith("Revocations"));
    assertEquals(list.slice(0, revocations.length), revocations);
    assertMatch(list[0] ?? "", /can log in again/);
  }
});

Deno.test("only a restore promises that joins need approval, because a snapshot leaves the tokens confirmed", () => {
  assertMatch(FORGOTTEN_DATA.join("\n"), /'fleetctl token confirm --all', or joins need approval/);
  assertEquals(FORGOTTEN_DISK.filter((line) => /token confirm|need approval/.test(line)), []);
});
