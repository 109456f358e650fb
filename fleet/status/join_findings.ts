/**
 * Findings about devices that wait for approval or are revoked but not out, and join tokens that wait for confirmation.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import type { ControlPlane, Missing } from "../alarms.ts";
import { counted, partialList } from "../display/format.ts";
import type { Finding } from "./finding.ts";

const named = ({ count, names }: Missing) => `${counted(count, "device")}: ${partialList(names, count)}`;

export function* joinFindings({ joins }: ControlPlane): Iterable<Finding> {
  if (joins === undefined) return;
  const { notEvicted, returning, unconfirmedTokens, waiting } = joins;
  const common = { subject: "fleet", since: undefined, command: shell`fleetctl device approve` };
  if (notEvicted !== undefined && notEvicted.count > 0) {
    yield {
      ...common,
      code: "RevocationPending",
      urgent: true,
      what: `A revocation has not taken effect for ${named(notEvicted)}`,
      why: ["No callout of this release runs, a NATS server does not answer, or the device has a password"],
      next: "They may still be connected; revoke one again to learn what is left to do",
      command: shell`fleetctl device revoke`,
    };
  }
  if (returning.count > 0) {
    yield {
      ...common,
      code: "DevicesForgotten",
      urgent: true,
      what: `NATS has lost the keys of ${named(returning)}`,
      why: [
        "They joined after the backup, or the bucket device-logins was lost",
        "Approve all but those that you had revoked",
      ],
      next: "They keep running, but cannot log in",
    };
  }
  if (waiting.count > 0) {
    yield {
      ...common,
      code: "DevicesWaiting",
      urgent: false,
      what: `Approval is needed for ${named(waiting)}`,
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
      why: ["Revoke again those that you had revoked since the backup, and confirm the others"],
      next: "Each device that joins with one needs approval",
      command: shell`fleetctl token list`,
    };
  }
}
