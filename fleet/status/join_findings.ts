/**
 * Reports problems with device logins: the auth callout is down, devices are refused or await approval, revoked devices
 * might still be connected, or join tokens await confirmation.
 *
 * @module
 */
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { shell } from "../../lib/shell_command.ts";
import type { ControlPlane, Missing, RefusingToken } from "../ports/alarms.ts";
import { age, counted, joined, partialList } from "../display/format.ts";
import { REFUSED_KEYS_MAX } from "../logins/records.ts";
import { REFUSAL_COUNTS_MS } from "../logins/refusals.ts";
import type { Finding } from "./finding.ts";

const devicesText = ({ count, names }: Missing) => `${counted(count, "device")}: ${partialList(names, count)}`;

function calloutDownFinding({ lastSeenAt }: NonNullable<ControlPlane["callout"]>): Finding {
  const hasStopped = lastSeenAt !== undefined;
  return {
    code: "CalloutDown",
    urgent: hasStopped,
    subject: "fleet",
    what: hasStopped ? "No auth callout answers logins" : "No auth callout has reported yet",
    why: [
      hasStopped
        ? "Its heartbeats have stopped: fleet-callout is down, or cannot reach NATS or the issuer's keys"
        : "Start fleet-callout",
    ],
    since: lastSeenAt,
    next:
      "Without a callout, a device with a key or an issuer's token cannot log in again. Its containers keep running",
    command: shell`journalctl -u fleet-callout`,
  };
}

function joinsRefusedFinding({ devices, expiredAt, id, uses }: RefusingToken): Finding {
  const states = joined([expiredAt && "has expired", uses === undefined ? undefined : "is used up"], " and ");
  const longer = { option: "--expires", values: expiredAt === undefined ? [] : ["30d"] } as const;
  const total = uses === undefined ? [] : [String(Math.min(uses + devices, FLEET_SIZE_MAX))];
  const more = { option: "--uses", values: total } as const;
  const count = `${devices >= REFUSED_KEYS_MAX ? "At least " : ""}${counted(devices, "device")}`;
  return {
    code: "JoinsRefused",
    urgent: false,
    subject: `token/${id}`,
    what: `${count} cannot join, because the token ${states}`,
    why: [
      `They were refused in the last ${age(REFUSAL_COUNTS_MS)}`,
      "Extend the token if you expect them; otherwise it has leaked, so revoke it",
    ],
    since: undefined,
    next: "They ask again at least once an hour, and join by themselves once the token allows it",
    command: shell`fleetctl token extend ${id} ${longer} ${more}`,
  };
}

export function* joinFindings({ callout, disk, joins }: ControlPlane): Iterable<Finding> {
  // A full NATS disk keeps even a working auth callout (the service that checks device logins) from writing its
  // heartbeats. So the callout is reported as down only if the disk is not full.
  if (callout !== undefined && disk === undefined) yield calloutDownFinding(callout);
  if (joins === undefined) return;
  yield* (joins.refusing ?? []).map(joinsRefusedFinding);
  const { notEvicted, returning, unconfirmedTokens, waiting } = joins;
  const common = { subject: "fleet", since: undefined, command: shell`fleetctl device approve` };
  if (notEvicted !== undefined && notEvicted.count > 0) {
    yield {
      ...common,
      code: "RevocationPending",
      urgent: true,
      what: `A revocation has not taken effect for ${devicesText(notEvicted)}`,
      why: ["No callout of this version runs, a NATS server does not answer, or the device has a password"],
      next: "They may still be connected; revoke a device again to see what is left to do",
      command: shell`fleetctl device revoke`,
    };
  }
  if (returning.count > 0) {
    yield {
      ...common,
      code: "DevicesForgotten",
      urgent: true,
      what: `NATS has lost the keys of ${devicesText(returning)}`,
      why: [
        "They joined after the backup, or the bucket device-logins was lost",
        "Approve these devices again, except any that you had revoked",
      ],
      next: "They keep running, but cannot log in",
    };
  }
  if (waiting.count > 0) {
    yield {
      ...common,
      code: "DevicesWaiting",
      urgent: false,
      what: `Approval is needed for ${devicesText(waiting)}`,
      why: ["Their join token requires approval, or is unconfirmed since a restore"],
      next: "They keep asking, and get nothing meanwhile",
    };
  }
  if (unconfirmedTokens > 0) {
    yield {
      ...common,
      code: "TokensUnconfirmed",
      urgent: false,
      what: `A restore has brought back ${counted(unconfirmedTokens, "join token")}`,
      why: ["If you revoked a token after the backup, revoke it again; confirm the other tokens"],
      next: "Each device that joins with one needs approval",
      command: shell`fleetctl token list`,
    };
  }
}
