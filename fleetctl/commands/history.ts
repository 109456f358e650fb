/**
 * `fleetctl history`
 *
 * @module
 */
import type { Command } from "commander";
import { bounded } from "../../contracts/core/formats.ts";
import type { Column } from "../../fleet/display/blocks.ts";
import { counted, partialList, someNames, withDetail } from "../../fleet/display/format.ts";
import { authorText } from "../../fleet/history/restarts.ts";
import { absentNames, type TimelineEntry, timelineOf } from "../../fleet/history/timeline.ts";
import { parseTail, parseTime } from "../../fleet/requests/log_options.ts";
import type { LogTime } from "../../fleet/requests/log_pages.ts";
import { printable, printableJson } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import { asOption, idOrHostName, outputOption, type OutputOptions } from "../arguments.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { renderTable } from "../render/table.ts";
import { note, withProgress } from "../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";
import { devicesOrNone, idOfHost } from "./device_lookup.ts";
import { tableLayout } from "./listing.ts";

const TABLE_LIMIT_DEFAULT = 100;
/** How many different details a row of the table shows. */
const DETAILS_MAX = 2;
/** The longest cells of the table. In a pipe nothing wraps, so one long cell would widen every row. */
const TARGET_CELL_MAX_CHARS = 50;
const DETAIL_CELL_MAX_CHARS = 80;

const HELP = `
Lists changes of devices, releases, deployments, tasks, schedules, join tokens, secrets and access rules,
newest first. It also lists sessions, restarts, and who read logs or, as a help desk, usage. A read is
recorded once per person, device and hour. What one person did to many devices at once is one entry.

A name is what the author's fleetctl or the dashboard reported. Releases, deployments and ended tasks
from kubectl or GitOps have no author, and other changes made that way are not listed.
The history keeps a year, or less if it fills up.

--since and --until take an age such as 15m, 2h or 7d, or a time with its zone such as 2026-01-31T12:00Z.

Examples:
  fleetctl history --since 1d                  what happened since yesterday
  fleetctl history --by north-desk --since 7d  what one person or program did
  fleetctl history --device device-1           who touched this device
  fleetctl history secret/pay-key              who set or deleted this secret
  fleetctl history --since 30d -o json         every entry, with all of its devices and details`;

interface HistoryOptions extends OutputOptions {
  readonly by?: string;
  readonly device?: string;
  readonly target?: string | undefined;
  readonly since?: LogTime;
  readonly until?: LogTime;
  readonly limit?: number;
}

export function addHistory(root: Command, runner: CommandRunner): void {
  root.command("history").description("list who did what across the fleet")
    .argument("[target]", "only what was done to this KIND/NAME, as the column TARGET shows it")
    .option("--by <name>", "only what this person, program or NATS login did; case does not count", (by) => by.trim())
    .option("--device <device>", "only what was done to the device with this id or host name", (name) => {
      return idOrHostName(root, name);
    })
    .option("--since <time>", "only from this age or time on, such as 7d or 2026-01-31T12:00Z", asOption(parseTime))
    .option("--until <time>", "only up to this age or time", asOption(parseTime))
    .option(
      "--limit <entries>",
      `show only this many of the newest entries, or all (default: ${TABLE_LIMIT_DEFAULT}, or all with -o json)`,
      asOption(parseTail),
    )
    .addOption(outputOption(["table", "json", "wide"]))
    .addHelpText("after", HELP)
    .action((target: string | undefined, options: HistoryOptions) =>
      runner.runConnected(historyCommand, { ...options, target })
    );
}

function detailText({ targets }: TimelineEntry): string | undefined {
  const details = [...new Set(targets.flatMap(({ detail }) => detail ?? []))];
  return bounded(partialList(details.slice(0, DETAILS_MAX), details.length), DETAIL_CELL_MAX_CHARS) || undefined;
}

function targetText({ kind, targets }: TimelineEntry): string {
  const names = targets.map(({ name }) => name);
  return names.length === 1 ? `${kind}/${names[0]}` : `${counted(names.length, kind)}: ${someNames(names.sort())}`;
}

const COLUMNS: readonly Column<TimelineEntry>[] = [
  { title: "AT", cell: ({ at }) => at.replace(/\.\d+Z$/, "Z") },
  { title: "BY", cuttable: true, cell: ({ author }) => author && authorText(author) },
  { title: "ACTION", cell: ({ action, outcome }) => withDetail(action, outcome?.toLowerCase()) },
  { title: "TARGET", cuttable: true, cell: (entry) => bounded(targetText(entry), TARGET_CELL_MAX_CHARS) },
  { title: "DETAIL", cuttable: true, cell: detailText },
  { title: "COMMAND", cuttable: true, optional: 1, cell: ({ author }) => author?.command },
];

async function historyCommand(options: HistoryOptions, { fleet, terminal }: CommandContext): Promise<ExitCode> {
  const { by, output, target, limit = output === "json" ? Infinity : TABLE_LIMIT_DEFAULT } = options;
  const nowMs = fleet.nowMs();
  const [sinceMs, untilMs] = [options.since, options.until].map((time) =>
    time && ("ageS" in time ? nowMs - 1_000 * time.ageS : time.atUs / 1_000)
  );
  if (sinceMs !== undefined && untilMs !== undefined && sinceMs > untilMs) {
    throw inputError("--since must be earlier than --until, as in --since 7d --until 1d");
  }
  const { found, unreadable } = await withProgress(terminal, "reading the history", () => fleet.acts(sinceMs));
  let { device } = options;
  // An id in the history takes precedence over a host name, even if its device has been deleted.
  if (device !== undefined && timelineOf(found, { device }).length === 0) {
    device = await idOfHost(device, await devicesOrNone(terminal, () => fleet.store.list("Device")), terminal);
  }
  const filter = { by, device, target, sinceMs, untilMs };
  const entries = timelineOf(found, filter);
  const items = entries.slice(0, limit);
  if (output === "json") await terminal.out(printableJson({ items }));
  else if (items.length > 0) await terminal.out(renderTable(COLUMNS, items, tableLayout(output, terminal)));
  if (entries.length === 0) {
    const absent = absentNames(found, filter);
    const where = (sinceMs ?? untilMs) === undefined ? "the history" : "the history of that time";
    for (const { name, similar } of absent) {
      const hint = similar.length === 0 ? "" : `; it has ${someNames(similar)}`;
      await note(terminal, printable(`"${name}" appears nowhere in ${where}${hint}`));
    }
    if (absent.length === 0 && output !== "json") await note(terminal, "the history has no such entries");
  }
  if (entries.length > limit) {
    await note(terminal, `showing the newest ${limit} of ${entries.length}; --limit all shows the rest`);
  }
  if (unreadable.length > 0) {
    await note(
      terminal,
      `warning: skipping ${counted(unreadable.length, "unreadable record")}: ${someNames(unreadable)}`,
    );
  }
  return EXIT.ok;
}
