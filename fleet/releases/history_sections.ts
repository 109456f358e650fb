/**
 * History records as parts of a description.
 *
 * @module
 */
import type { FailureReason, RolloutHistoryRecord } from "../../contracts/history.ts";
import { type Block, type Column, numberColumn, section, tableBlock, toned } from "../display/blocks.ts";
import { fieldChangeText } from "../display/field_changes.ts";
import { ageOf, instantWithAge, joined, withDetail } from "../display/format.ts";
import type { ExplainedChange } from "./history.ts";
import type { TickOutcome } from "../schedules/history.ts";

/** `3 DiskFull, 1 Lost` */
export function reasonsText(reasons: readonly FailureReason[] = []): string | undefined {
  return joined(reasons.map(({ devices, reason }) => `${devices} ${reason}`));
}

export function rolloutsSection(records: readonly RolloutHistoryRecord[], nowMs: number): Block {
  return section(
    "Rollouts",
    tableBlock(records, [
      { title: "VERSION", cell: ({ version }) => version },
      numberColumn("REV", ({ revision }) => revision),
      { title: "STARTED", cell: ({ startedAt }) => ageOf(startedAt, nowMs) },
      { title: "ENDED", cell: ({ end }) => end && withDetail(ageOf(end.at, nowMs), end.reason) },
      { title: "REACHED", align: "right", cell: ({ current, targets }) => `${current}/${targets}` },
      { title: "FAILURES", cell: ({ reasons }) => toned(reasonsText(reasons), "bad") },
    ]),
  );
}

export function changesSection(changes: readonly ExplainedChange[], nowMs: number): Block {
  const lines = changes.flatMap(({ action, at, author, fields, previous, spec = previous }) => {
    const who = withDetail(author?.name ?? "an unknown author", author?.login && `login ${author.login}`);
    const details = fields.length > 0 || spec === undefined
      ? fields.map(fieldChangeText)
      : [`version ${spec.version}, revision ${spec.revision}, groups ${spec.allowedGroups.join(",")}`];
    const how = author === undefined ? "" : `: ${author.command}`;
    return [`${instantWithAge(at, nowMs)} ${action} by ${who}${how}`, ...details.map((line) => `  ${line}`)];
  });
  return section("Changes", { lines });
}

export const TICK_COLUMNS: readonly Column<TickOutcome>[] = [
  { title: "DUE", cell: ({ dueAt, manual }) => withDetail(dueAt, manual ? "run-now" : undefined) },
  { title: "TASK", cell: ({ run }) => run },
  {
    title: "RESULT",
    cell: ({ outcome, skipped }) =>
      outcome
        ? toned(outcome.reason, outcome.phase === "Complete" ? "good" : "bad")
        : toned(skipped ? `Skipped (${skipped.reason})` : "Started", "busy"),
  },
  { title: "DONE", align: "right", cell: ({ outcome }) => outcome && `${outcome.succeeded}/${outcome.targets}` },
  {
    title: "DETAILS",
    cuttable: true,
    cell: ({ outcome, skipped }) => skipped?.message ?? reasonsText(outcome?.reasons),
  },
];
