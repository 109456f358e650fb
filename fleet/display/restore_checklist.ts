/**
 * What a person must repeat before `fleetctl nats resume`, because the server has forgotten it. Each list starts with
 * the revocations, because those logins work right now.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import { commandStep } from "./suggestions.ts";

/** The advice for a device or a rollout that waits for the resume. */
export const RESUME_STEPS = [
  commandStep("see what the server has forgotten, and repeat it", shell`fleetctl status`),
  commandStep("then let the fleet continue", shell`fleetctl nats resume`),
] as const;

const FORGOTTEN_RESOURCES = [
  "Devices enrolled since: give them their groups and labels, or nobody manages their containers.",
  "Devices that joined since: they wait for 'fleetctl device approve', and keep their ids.",
  "Changes since: apply your current manifests, and repeat deletions, pauses, holds and retirements.",
  "Secrets changed since: set their current values again, or devices go back to the older values.",
  "Access rules changed since: compare 'fleetctl access list'. A person without a rule may see every device.",
];

const FORGOTTEN_PASSWORDS =
  "Devices given a password since: they are locked out until 'fleetctl device enroll ID --readmit FILE'.";

/** For a server whose data has been restored from a backup. */
export const FORGOTTEN_DATA: readonly string[] = [
  "Revocations of devices that 'fleetctl device revoke' does not list: those can log in again.",
  "Revocations of join tokens. Then run 'fleetctl token confirm --all', or joins need approval.",
  ...FORGOTTEN_RESOURCES,
];

/** For a server whose control plane's folder has been restored too. */
export const FORGOTTEN_FILES: readonly string[] = [
  "Revocations and removals: revoked devices and removed administrators can log in again.",
  FORGOTTEN_PASSWORDS,
];

/** For a server whose whole disk has gone back. Unlike a restore, that leaves the join tokens confirmed. */
export const FORGOTTEN_DISK: readonly string[] = [
  "Revocations and removals, first: revoked devices and removed administrators can log in again.",
  "Revocations of join tokens: those tokens admit devices again.",
  "Revocations of access rules: their people and API tokens are admitted again, until the resume suspends them.",
  FORGOTTEN_PASSWORDS,
  ...FORGOTTEN_RESOURCES,
];
