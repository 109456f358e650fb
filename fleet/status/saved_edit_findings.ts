/**
 * Reports that a release has replaced files which devices had changed. The deployment is ready all the same, even if
 * such a file held the application's data.
 *
 * @module
 */
import { NEW_EDIT_DAYS, newSavedEdits } from "../deployments/new_saved_edits.ts";
import { ageOf, counted } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { type Finding, suggest } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";

export function* savedEditFindings(view: FleetView, nowMs: number): Generator<Finding> {
  for (const [name, { status }] of view.deployments) {
    const edits = newSavedEdits(status, nowMs);
    if (edits === undefined) continue;
    yield {
      code: "EditsSaved",
      urgent: false,
      subject: `deployment/${name}`,
      what: `A change replaced or removed locally edited files on ${counted(edits.devices, "device")}`,
      why: [`Each device has saved its edits, most recently ${edits.lastDevice}, ${ageOf(edits.lastAt, nowMs)} ago`],
      since: undefined,
      next: `The containers run without those edits. This finding ends ${NEW_EDIT_DAYS} days after the last was saved`,
      ...suggest(describeAction("device", edits.lastDevice)),
    };
  }
}
