import { assert, assertEquals } from "@std/assert";
import { EMPTY_RECORD } from "../../contracts/updater/journal.ts";
import { binaryPath } from "../../contracts/core/managed_paths.ts";
import { selectLink } from "../../lib/durable/replace_file.ts";
import { createLogger } from "../../lib/log.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { SAMPLE_RECORDS } from "../../testing/samples/upgrade_samples.ts";
import { SCENARIOS } from "../../testing/updater/scenarios.ts";
import { PATHS, setUpDisk } from "../../testing/updater/simulated_device.ts";
import { selectedBinary } from "./binaries.ts";
import { LinkLog } from "./link_log.ts";

const BLOCKED = "error upgrades are blocked until root fixes the link";
const CLEARED = "info the link no longer blocks upgrades";

/** @param targets What the link selects at each look; null if there is no link */
async function logged(targets: readonly (string | null)[], record = EMPTY_RECORD): Promise<string[]> {
  const disk = new MemoryFileSystem();
  const [scenario] = SCENARIOS;
  assert(scenario !== undefined);
  await setUpDisk(disk, scenario);
  const lines: { level: string; message: string }[] = [];
  const link = new LinkLog(createLogger({ format: "json", sink: (line) => lines.push(JSON.parse(line)) }));
  for (const target of targets) {
    if (target === null) await disk.remove(PATHS.agentLink);
    else await selectLink(disk, PATHS.agentLink, target);
    link.logSelection(await selectedBinary(disk, PATHS), record);
  }
  return lines.map(({ level, message }) => `${level} ${message}`);
}

const AGENT = binaryPath(PATHS, "1.0.0");

Deno.test("LinkLog logs no error on a first installation, and says when the link is there", async () => {
  assertEquals(await logged([null, null, AGENT, AGENT]), [
    "info upgrades wait until install.sh has linked an agent",
    CLEARED,
  ]);
});

Deno.test("LinkLog logs an error if the link is wrong or a device has lost it, and says when it is fixed", async () => {
  assertEquals(await logged([AGENT, AGENT]), []);
  assertEquals(await logged([AGENT, null, null, AGENT]), [BLOCKED, CLEARED]);
  assertEquals(await logged(["/opt/agent"]), [BLOCKED]);
  assertEquals(await logged([null], SAMPLE_RECORDS.committed), [BLOCKED]);
});
