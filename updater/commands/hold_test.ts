import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { osFileSystem as fs } from "../../lib/durable/os_file_system.ts";
import { silentLogger as log } from "../../lib/log.ts";
import { parseCommandLine } from "../command_line.ts";
import { holdCommand, readHold, unholdCommand } from "./hold.ts";

Deno.test("a hold needs no running updater, and ends by itself, on request, or when it cannot be trusted", async () => {
  const root = await Deno.makeTempDir();
  const paths = managedPaths(root);
  const { signal } = new AbortController();
  const at = (time: string) => ({ fs, paths, log, signal, clock: { nowMs: () => Date.parse(time) }, print() {} });
  const now = at("2030-01-01");
  try {
    await fs.makeDirectory(paths.stateDirectory, 0o700);
    await assertRejects(() => holdCommand({ reason: "a" }, at("1970-01-02")), FleetError, "clock is not set");
    assertEquals((await assertRejects(() => holdCommand({ reason: "" }, now), FleetError)).code, "E_USAGE");
    assertEquals(await holdCommand({ reason: "disk" }, now), 0);
    assertEquals(await readHold(at("2030-01-01T23:59:59Z")), { reason: "disk", until: "2030-01-02T00:00:00.000Z" });
    assertEquals([await readHold(at("2030-01-02")), await readHold(at("2027-01-01"))], [undefined, undefined]);
    assertEquals([await unholdCommand(now), await unholdCommand(now), await readHold(now)], [0, 0, undefined]);
    await Deno.writeTextFile(`${paths.stateDirectory}/hold.json`, "{");
    assertEquals(await readHold(now), undefined);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

Deno.test("hold requires a reason, and no other command takes its options", () => {
  assertEquals(parseCommandLine(["hold", "--reason=a", "--until=2h"]).hold, { reason: "a", until: "2h" });
  assertThrows(() => parseCommandLine(["hold"]), FleetError, "needs --reason");
  assertThrows(() => parseCommandLine(["unhold", "--until=2h"]), FleetError, "only valid with hold");
});
