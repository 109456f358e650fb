/**
 * Recognizes an undo of a change for whose data migration a device is waiting. Any other new version lets that wait end
 * first.
 *
 * @module
 */
import { rollsBack } from "../../contracts/containers/container_content.ts";
import { goesBack } from "./ran_well.ts";
import { entryState, hasAnswered } from "./reports.ts";
import { deploymentChange, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/** Whether the spec undoes a change for whose data migration the device may be waiting. */
export function undoesWait(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { entry, report } = view;
  const { content } = deploymentChange(deployment.resource);
  if (entry === undefined || entry.version === content || entryState(entry, report) === "ready") return false;
  if (rollsBack(entry.document.podmanV0, entry.document.rollBack)) return false;
  return deployment.records.version?.earlier?.includes(content) || goesBack(deployment, view, content);
}

/** Whether the spec undoes a change that keeps the device's application down. The device then needs no wave or window. */
export function undoesOverdueWait(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { device, entry, report } = view;
  if (!report?.overdue || entry === undefined || device.status?.liveness !== "Online") return false;
  return hasAnswered(entry, report) && undoesWait(deployment, view);
}
