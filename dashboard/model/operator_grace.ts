/**
 * Gives the operator a moment to act on a change before a page says that it is behind. A resource does not record when
 * it was changed, so a single report counts the change as overdue at once. A dashboard can watch how long it waits.
 *
 * @module
 */
import { LIVENESS_OVERDUE_MS } from "../../fleet/liveness/liveness.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import { unobservedResources } from "../../fleet/status/fleet_findings.ts";
import type { FleetView } from "../../fleet/status/fleet_view.ts";

export class OperatorGrace {
  /** When each waiting change was first seen, by its resource's UID and the last generation that was acted on. */
  #seenAtMs = new Map<string, number>();

  /** Leaves out the finding that the operator is behind, if only recent changes are waiting for the operator. */
  filter(findings: readonly Finding[], view: FleetView, nowMs: number): Finding[] {
    const keys = unobservedResources(view).map(({ metadata, status }) =>
      `${metadata.uid} ${status?.observedGeneration}`
    );
    this.#seenAtMs = new Map(keys.map((key) => [key, this.#seenAtMs.get(key) ?? nowMs]));
    const isOverdue = this.#seenAtMs.values().some((atMs) => nowMs - atMs >= LIVENESS_OVERDUE_MS);
    // All other work that the operator can be late with has a time.
    return findings.filter(({ code, since }) => isOverdue || code !== "OperatorDown" || since !== undefined);
  }
}
