/**
 * Reports device problems for `fleetctl status`. All devices with the same problem share one message (a *finding*).
 *
 * @module
 */
import { DEVICE_PROBLEMS, UPGRADE_STALLED_AFTER_MS } from "../devices/health/health.ts";
import { PROBLEM_RECORDS } from "../devices/advice/problems.ts";
import { RELEASE_PROBLEMS } from "../devices/advice/release_problems.ts";
import { counted, NAMED_DEVICES_MAX, partialList } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { type Finding, instantOf, REASONS_SHOWN_MAX, suggest } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";

/**
 * Returns one finding for each problem that devices have.
 *
 * @param others Every other finding, so that no cause is reported twice
 */
export function deviceFindings(view: FleetView, nowMs: number, others: readonly Finding[]): Finding[] {
  const findings = DEVICE_PROBLEMS.flatMap((code): Finding[] => {
    const { finding } = PROBLEM_RECORDS[code];
    if (finding === null) return [];
    const { fleetFault, next, unless = [], what, why } = finding;
    const devices = view.affectedBy(code);
    if (devices.size === 0 || others.some((other) => unless.some((one) => one === other.code))) return [];
    const { first, sinceMs, size } = devices;
    const details = [...Map.groupBy(first.filter(({ detail }) => detail), ({ detail }) => detail)]
      .map(([detail, same]) => `${same[0]?.name}: ${detail}`);
    const causes = details.length === 0 && why !== undefined ? [why] : details.slice(0, REASONS_SHOWN_MAX);
    return [{
      code,
      urgent: fleetFault !== undefined,
      subject: "fleet",
      what: `${what} ${counted(size, "device")}: ${partialList(first.map(({ name }) => name), size)}`,
      why: [...causes, ...fleetFault?.lines ?? []],
      since: instantOf(sinceMs),
      next,
      ...suggest(fleetFault?.command ?? describeAction("device", first[0]?.name)),
    }];
  });
  return [...findings, ...stalledUpgrades(view, nowMs)];
}

function* stalledUpgrades(view: FleetView, nowMs: number): Iterable<Finding> {
  if (view.counts.stalledUpgrades(nowMs) === 0) return;
  const stalled = [...view.upgradingSinceMs].filter(([, sinceMs]) => sinceMs < nowMs - UPGRADE_STALLED_AFTER_MS)
    .sort(([a, aMs], [b, bMs]) => aMs - bMs || (a < b ? -1 : 1));
  const names = stalled.slice(0, NAMED_DEVICES_MAX).map(([name]) => name);
  const { next, what, why } = RELEASE_PROBLEMS.UpgradesStalled.finding;
  yield {
    code: "UpgradesStalled",
    urgent: false,
    subject: "fleet",
    what: `${what} ${counted(stalled.length, "device")}: ${partialList(names, stalled.length)}`,
    why: [why],
    since: instantOf(stalled[0]?.[1]),
    next,
    ...suggest(describeAction("device", names[0])),
  };
}
