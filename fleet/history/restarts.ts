/**
 * Displays the history of requested container restarts: who asked for each, and how it ended.
 *
 * @module
 */
import type { RestartRecord, RestartTarget } from "../../contracts/history/restart.ts";
import { type Block, section, tableBlock, toned, unlistedBlock } from "../display/blocks.ts";
import { instantWithAge, withDetail } from "../display/format.ts";

/** The maximum number of restarts, or of other entries, that `fleetctl describe` lists. Its JSON output has them all. */
export const LISTED_MAX = 10;

const OUTCOME_TONES = {
  Restarted: "good",
  Refused: "faint",
  Unanswered: "busy",
  Begun: "faint",
  Failed: "bad",
} as const;

/** Names what was restarted, such as `web` or `web/app`. */
export function restartTargetText({ container, deployment }: RestartTarget): string {
  return container === undefined ? deployment : `${deployment}/${container}`;
}

/** Names an author. The name is missing if `fleetctl` ran without `USER`, as in many containers. */
export function authorText({ login, name }: Partial<RestartRecord["author"]>): string | undefined {
  const loginText = login && `login ${login}`;
  return name === undefined ? loginText : withDetail(name, loginText);
}

/**
 * Builds the section of a description that lists the requested restarts.
 *
 * @param records Newest first
 */
export function restartsSection(records: readonly RestartRecord[], nowMs: number): Block {
  const table = tableBlock(records.slice(0, LISTED_MAX), [
    { title: "AT", cell: ({ at }) => instantWithAge(at, nowMs) },
    { title: "DEVICE", cell: ({ deviceId }) => deviceId },
    {
      title: "TARGET",
      cell: (record) => withDetail(restartTargetText(record), record.recreate ? "recreate" : undefined),
    },
    { title: "BY", cell: ({ author }) => authorText(author) },
    {
      title: "OUTCOME",
      cuttable: true,
      cell: ({ message, outcome }) => toned(withDetail(outcome, message), OUTCOME_TONES[outcome]),
    },
  ]);
  return section("Requested restarts", table, unlistedBlock(records, LISTED_MAX));
}
