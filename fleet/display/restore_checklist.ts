/**
 * What a person must repeat before `fleetctl nats resume`, because the server has forgotten it.
 *
 * @module
 */

/** For a server whose data has gone back. */
export const FORGOTTEN_DATA: readonly string[] = [
  "Devices enrolled since: give them their groups and labels, or nobody manages their containers.",
  "Devices that joined since: they wait for 'fleetctl device approve', and keep their ids.",
  "Revocations of devices that 'fleetctl device revoke' does not list: those can log in again.",
  "Revocations of join tokens. Then run 'fleetctl token confirm', or joins need approval.",
  "Changes since: apply your current manifests, and repeat deletions, pauses, holds and retirements.",
  "Secrets changed since: set their current values again, or devices go back to the older values.",
];

/** For a server whose control plane's folder has gone back too. */
export const FORGOTTEN_FILES: readonly string[] = [
  "Enrollments: those devices are locked out until 'fleetctl device enroll ID --readmit FILE'.",
  "Revocations and removals: revoked devices and removed administrators can log in again.",
];
