import { assertEquals } from "@std/assert";
import { EMPTY_RECORD, type UpdaterRecord } from "../../contracts/updater/journal.ts";
import { binaryPath } from "../../contracts/core/managed_paths.ts";
import { afterUpgrade, SAMPLE_PATHS } from "../../testing/samples/upgrade_samples.ts";
import { byVersion } from "./binaries.ts";
import { AGENTS_FREE_MIN_BYTES, AGENTS_MAX_BYTES, surplusAgents } from "./retention.ts";

const VERSIONS = ["1.0.0", "2.0.0", "3.0.0", "4.0.0", "5.0.0", "6.0.0", "7.0.0", "8.0.0"];
const SIZE_BYTES = AGENTS_MAX_BYTES / VERSIONS.length;

interface Disk {
  readonly selected?: string;
  readonly record?: UpdaterRecord;
  readonly freeBytes?: number;
  /** Added to the size of the last agent. Without it, the agents are exactly at their limit. */
  readonly extraBytes?: number;
}

function deleted({ selected = "8.0.0", record = EMPTY_RECORD, freeBytes = 2 ** 40, extraBytes = 0 }: Disk): string[] {
  const agents = VERSIONS.map((version) => ({
    version,
    path: binaryPath(SAMPLE_PATHS, version),
    sizeBytes: SIZE_BYTES + (version === "8.0.0" ? extraBytes : 0),
  }));
  const selectedPath = binaryPath(SAMPLE_PATHS, selected);
  return surplusAgents({ agents, selectedPath, record, freeBytes }).map(({ version }) => version);
}

function keptOnFullDisk(selected: string, record: UpdaterRecord): string[] {
  const gone = deleted({ selected, record, freeBytes: 0 });
  return VERSIONS.filter((version) => !gone.includes(version));
}

Deno.test("surplusAgents() deletes the oldest agents until all together fit their limit", () => {
  const extras = [-1, 0, 1, SIZE_BYTES, SIZE_BYTES + 1];
  assertEquals(extras.map((extraBytes) => deleted({ extraBytes })), [[], [], ["1.0.0"], ["1.0.0"], ["1.0.0", "2.0.0"]]);
});

Deno.test("surplusAgents() deletes the oldest agents until enough is free", () => {
  const lacks = [-1, 0, 1, SIZE_BYTES + 1].map((bytes) => deleted({ freeBytes: AGENTS_FREE_MIN_BYTES - bytes }));
  assertEquals(lacks, [[], [], ["1.0.0"], ["1.0.0", "2.0.0"]]);
});

Deno.test("surplusAgents() keeps the selected and the previous agent, whatever their versions", () => {
  const undone = afterUpgrade(EMPTY_RECORD, "6.0.0", "2.0.0");
  assertEquals(keptOnFullDisk("2.0.0", undone), ["2.0.0", "6.0.0"]);
  assertEquals(keptOnFullDisk("2.0.0", afterUpgrade(undone, "2.0.0", "2.0.0")), ["2.0.0", "6.0.0"]);
});

Deno.test("surplusAgents() still keeps the previous agent after later attempts have failed", () => {
  const committed = afterUpgrade(EMPTY_RECORD, "1.0.0", "4.0.0");
  const failedTwice = afterUpgrade(afterUpgrade(committed, "4.0.0", "5.0.0", "failed"), "4.0.0", "6.0.0", "failed");
  assertEquals(keptOnFullDisk("4.0.0", failedTwice), ["1.0.0", "4.0.0", "6.0.0"]);
});

Deno.test("surplusAgents() keeps the next lower version if no upgrade has selected the agent", () => {
  assertEquals(keptOnFullDisk("5.0.0", EMPTY_RECORD), ["4.0.0", "5.0.0"]);
  assertEquals(keptOnFullDisk("1.0.0", EMPTY_RECORD), ["1.0.0"]);
  assertEquals(keptOnFullDisk("8.0.0", afterUpgrade(EMPTY_RECORD, "1.0.0", "2.0.0")), [
    "1.0.0",
    "2.0.0",
    "7.0.0",
    "8.0.0",
  ]);
});

Deno.test("byVersion() compares numbers by value, and puts a prerelease before its release", () => {
  const ordered = ["1.9.0", "1.10.0-rc.2", "1.10.0-rc.10", "1.10.0", "10.0.0"];
  assertEquals(ordered.toReversed().sort(byVersion), ordered);
});
