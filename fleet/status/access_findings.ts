/**
 * Reports access rules that are suspended, and API tokens that expire.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import { age, counted, partialList } from "../display/format.ts";
import type { ControlPlane, Missing } from "../ports/alarms.ts";
import type { Finding } from "./finding.ts";

const namesText = ({ count, names }: Missing) => partialList(names, count);

export function* accessFindings({ access }: ControlPlane, nowMs: number): Iterable<Finding> {
  if (access === undefined) return;
  const { expired, expiring, suspended } = access;
  const common = { urgent: false, subject: "fleet", since: undefined };
  if (suspended.count > 0) {
    yield {
      ...common,
      code: "AccessSuspended",
      what: `A restore or a snapshot has suspended ${counted(suspended.count, "access rule")}: ${namesText(suspended)}`,
      why: ["Revoke or rotate again what you have revoked or rotated since, then run 'fleetctl access confirm NAME'"],
      next: "These people and programs get nothing from the team's dashboard",
      command: shell`fleetctl access list`,
    };
  }
  if (expiring !== undefined) {
    const left = age(Date.parse(expiring.firstAt) - nowMs);
    yield {
      ...common,
      code: "ApiTokenExpires",
      what: expiring.count === 1
        ? `The API token of ${namesText(expiring)} expires in ${left}`
        : `The API tokens of ${namesText(expiring)} expire, the first in ${left}`,
      why: ["A rotation makes a new token, and keeps the old one valid while you hand the new one over"],
      next: "The API refuses an expired token",
      command: shell`fleetctl access rotate ${expiring.names[0]}`,
    };
  }
  if (expired !== undefined) {
    yield {
      ...common,
      code: "ApiTokenExpired",
      what: `The API refuses ${counted(expired.count, "program")} with an expired token: ${namesText(expired)}`,
      why: ["Rotate the token, or revoke the rule if the program is gone"],
      since: expired.firstAt,
      next: "An expired token stays refused",
      command: shell`fleetctl access rotate ${expired.names[0]}`,
    };
  }
}
