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

/** @param isPaused Whether the spec is paused. A finished rollout says so too, because its next change will not start */
export function stateCell(state: keyof typeof TONES, isPaused = false): Cell {
  const isFinished = state === "Ready" || state === "Complete" || state === "Soaking";
  if (isPaused && isFinished) return { text: `${state} (paused)`, tone: TONES.Paused, inPipe: state };
  return { text: state, tone: TONES[state] };
}
