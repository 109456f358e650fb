/**
 * Finds the authors of the label changes in a deployment's history. The operator records those changes without an
 * author, which only the device's history has.
 *
 * @module
 */
import type { DeploymentChangeRecord } from "../../contracts/history/history_records.ts";
import type { FleetAccess, History } from "../ports/fleet_access.ts";

/** How many of the latest label changes get an author. Each costs one read. */
const LOOKUPS_MAX = 20;
/**
 * How long before a rollout an edit may have caused it, in ms. After an older edit, someone probably changed the label
 * again with a client that records nothing, such as kubectl.
 */
const CAUSE_WITHIN_MS = 10 * 60_000;
/** How far the client's and the operator's readings of the broker's clock may differ, in ms. */
const CLOCK_TOLERANCE_MS = 1_000;

type Change = Pick<DeploymentChangeRecord, "at" | "author" | "valueChange">;

/** Adds the author to each of the latest label changes, where the device's history names one. */
export async function withLabelAuthors<T extends Change>(changes: History<T>, fleet: FleetAccess): Promise<History<T>> {
  const latest = changes.found.filter(({ valueChange }) => valueChange?.type === "label")
    .sort((a, b) => Date.parse(b.at) - Date.parse(a.at)).slice(0, LOOKUPS_MAX);
  const found: T[] = [];
  for (const change of changes.found) {
    const author = latest.includes(change) ? await labelAuthor(change, fleet) : undefined;
    found.push(author ? { ...change, author } : change);
  }
  return { ...changes, found };
}

async function labelAuthor({ at, valueChange }: Change, fleet: FleetAccess): Promise<Change["author"]> {
  if (valueChange?.device === undefined) return undefined;
  const { found } = await fleet.deviceHistory(valueChange.device);
  const edit = found.find((entry) => {
    const earlierMs = Date.parse(at) - Date.parse(entry.at);
    return entry.label === valueChange.name && earlierMs >= -CLOCK_TOLERANCE_MS && earlierMs <= CAUSE_WITHIN_MS;
  });
  return edit?.author;
}
