/**
 * How lists and descriptions show the state of a release or a deployment.
 *
 * @module
 */
import type { Cell } from "./blocks.ts";

const TONES = {
  New: "faint",
  NoTargets: "faint",
  Replaced: "faint",
  Placing: "busy",
  Canaries: "busy",
  Upgrading: "busy",
  Pending: "busy",
  Waiting: "busy",
  Soaking: "busy",
  Paused: "busy",
  Complete: "good",
  Ready: "good",
  NotAccepted: "bad",
  Conflict: "bad",
  RemovalPending: "bad",
  Held: "bad",
  Dying: "bad",
  Degraded: "bad",
  Stuck: "bad",
} as const;

export function stateCell(state: keyof typeof TONES): Cell {
  return { text: state, tone: TONES[state] };
}
