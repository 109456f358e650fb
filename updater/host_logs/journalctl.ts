/**
 * Reads the systemd journal with `journalctl`. The only values from a request that reach the command line are an entry
 * count and a validated cursor.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { SYSTEM_TOOL_OUTPUT_MAX_BYTES, type SystemTool, type ToolRun } from "../services/systemd/system_tool.ts";
import type { JournalEnd, JournalEntry, SystemJournal } from "./system_journal.ts";

const FILTERS: Readonly<Record<HostLogName, readonly string[]>> = {
  "agent": ["--unit=fleet-agent.service"],
  "updater": ["--unit=fleet-updater.service", "--unit=fleet-updater-takeover.service"],
  // The second filter repeats a unit by its full name, because journalctl fails if it gets only a pattern that matches
  // no unit.
  "system-upgrade": [
    "--unit=fleet-system-upgrade-*",
    "--unit=fleet-system-upgrade-step.service",
    "--unit=fleet-upgrade-trial.service",
  ],
  "kernel": ["_TRANSPORT=kernel"],
};

/** The newest entry comes first, so a read that runs out of time or space still has the lines that matter most. */
const FORMAT = ["--quiet", "--no-pager", "--reverse", "--all", "--output=json", "--output-fields=MESSAGE"];

/** A cursor as journalctl prints it: `letter=hex` pairs separated by semicolons, such as `s=1f;i=2a`. */
const CURSOR_REGEXP = /^[a-z]=[0-9a-f]+(?:;[a-z]=[0-9a-f]+)*$/;

/**
 * Creates a reader of the systemd journal that runs `journalctl`.
 *
 * @param bootId The current boot id. journalctl cannot determine it reliably: inside a container, the unit's sandbox
 * may see the host's boot id.
 */
export function journalctl(tool: SystemTool, bootId: string): SystemJournal {
  const thisBoot = bootId.replaceAll("-", "");
  return {
    async read({ boots, count, from, log, timeoutMs }, signal) {
      const run = (...args: string[]) => tool("journalctl", [...FORMAT, ...args], timeoutMs, signal);
      const last = [`--lines=${count}`, ...from === undefined ? [] : [cursorOption(from)], ...FILTERS[log]];
      if (boots !== "previous") return endOf(await run(...last, ...boots === "this" ? [`_BOOT_ID=${thisBoot}`] : []));
      const previousBoot = `--boot=${thisBoot}-1`;
      const read = await run(previousBoot, ...last);
      if (read.end !== "exit" || read.stdout.length > 0) return endOf(read);
      // Without a previous boot, journalctl fails or succeeds depending on its version and on where the journal is
      // kept.
      if (read.exitCode !== 0) return /\bboot\b/i.test(read.message) ? null : endOf(read);
      const { cutBy, entries } = endOf(await run(previousBoot, "--lines=1"));
      return entries.length === 0 && cutBy === undefined ? null : { entries: [] };
    },
  };
}

function cursorOption(cursor: string): string {
  if (CURSOR_REGEXP.test(cursor)) return `--cursor=${cursor}`;
  throw new FleetError("before: is not a position in the journal", { code: "E_HOST_LOG" });
}

function endOf({ end, exitCode, message, stdout }: ToolRun): JournalEnd {
  const entries = new TextDecoder().decode(stdout).split("\n").flatMap((line) => entryOf(line) ?? []);
  if (end === "exit" && exitCode === 0) return { entries };
  if (end === "late") return { entries, cutBy: "time" };
  // After a power cut, an old file of the journal may be damaged. The entries that are newer than it are still good.
  if (entries.length > 0 || stdout.length >= SYSTEM_TOOL_OUTPUT_MAX_BYTES) return { entries, cutBy: "size" };
  throw new FleetError(`journalctl failed: ${message}`, { code: "E_HOST_LOG" });
}

/** Parses one line of journalctl's JSON output. Undefined for a line that the time or size limit has cut short. */
function entryOf(line: string): JournalEntry | undefined {
  try {
    const { __CURSOR: cursor, __REALTIME_TIMESTAMP: time, _BOOT_ID: bootId, MESSAGE: message } = JSON.parse(line);
    return { cursor, bootId, atUs: Number(time), message: textOf(message) };
  } catch {
    return undefined;
  }
}

/**
 * Converts an entry's `MESSAGE` field to text. journalctl prints the field as a list of bytes if it contains control
 * characters, as dpkg's progress output does.
 */
function textOf(message: unknown): string {
  if (typeof message === "string") return message;
  if (!Array.isArray(message)) return "";
  if (typeof message[0] === "number") return new TextDecoder().decode(Uint8Array.from(message));
  return message.map(textOf).join("\n");
}
