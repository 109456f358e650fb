/**
 * The phase of an upgrade in words, and all that it went through, as a table with the time between them.
 *
 * @module
 */
import { duration } from "../../fleet/display/format.ts";
import { indented } from "../render/description.ts";
import type { Paint, Tone } from "../render/terminal.ts";
import { renderTable } from "../render/table.ts";

/** A change of phase. */
export interface ShownPhase {
  readonly phase: string;
  readonly tone: Tone | undefined;
  /** RFC 3339. */
  readonly at: string;
  readonly code?: string;
}

/** A phase with why it is so: `failed (DiskFull, class environment)`. */
export function phaseText(
  { failureClass, phase, reason }: {
    readonly phase: string;
    readonly reason?: string | undefined;
    readonly failureClass?: string | undefined;
  },
): string {
  const why = [reason, failureClass === undefined ? undefined : `class ${failureClass}`].filter((part) => part);
  return why.length === 0 ? phase : `${phase} (${why.join(", ")})`;
}

/**
 * Renders phases; nothing when there are none.
 *
 * @param phases In order
 * @param paint Colours
 */
export function renderPhases(phases: readonly ShownPhase[], paint: Paint): string {
  if (phases.length === 0) return "";
  const rows = phases.map((shown, index) => {
    const before = phases[index - 1];
    return { ...shown, afterMs: before === undefined ? undefined : Date.parse(shown.at) - Date.parse(before.at) };
  });
  const table = renderTable(
    [
      { title: "AT", cell: ({ at }) => at },
      { title: "AFTER", align: "right", cell: ({ afterMs }) => afterMs === undefined ? "" : duration(afterMs) },
      { title: "PHASE", cell: ({ phase, tone }) => ({ text: phase, tone }) },
      { title: "CODE", cell: ({ code }) => code ?? "" },
    ],
    rows,
    { width: null, paint },
  );
  return indented(table, "    ");
}
