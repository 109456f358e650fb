/**
 * Defines the record of a device's problem, which holds everything that users are told about the problem.
 *
 * @module
 */
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import type { ShellCommand } from "../../../lib/shell_command.ts";
import { commandStep, logsAction, type Step } from "../../display/suggestions.ts";
import type { DeviceDetails } from "../description/sections.ts";
import type { DeviceProblemCode } from "../health/health.ts";

/** The problems that have a record. `UpgradesStalled` is no `DeviceProblemCode`, because it depends on the time. */
export type ProblemCode = DeviceProblemCode | "UpgradesStalled";

/** Some problems' records by their codes in `fleetctl status`, in the order of `fleetctl describe device`. */
export type ProblemTable = Readonly<Partial<Record<ProblemCode, ProblemRecord>>>;

export interface ProblemRecord {
  /** What `fleetctl status` says about all devices with the problem. Null if another part of the report covers them. */
  readonly finding: FindingText | null;
  /** The problem's code in `fleetctl describe device`. Users' scripts depend on its spelling. */
  readonly adviceCode: string;
  /** What `fleetctl describe device` says about one device with the problem. */
  readonly advise: (device: AffectedDevice) => Remedy;
}

export interface FindingText {
  /** The start of the message, such as "A disk is full on". The number of devices is appended. */
  readonly what: string;
  /** The general cause, shown if the devices report no details. */
  readonly why?: string;
  /** What happens if nobody acts. */
  readonly next: string;
  /**
   * Set if the devices show a fault of the whole fleet. The finding is then urgent, adds these lines to its cause, and
   * suggests this command instead of describing a device.
   */
  readonly fleetFault?: { readonly lines: readonly string[]; readonly command: ShellCommand };
  /**
   * The codes of more specific findings that replace this message. Those findings come from a release's status, which
   * lags behind the devices, so this message is shown until that status has caught up.
   */
  readonly unless?: readonly (ProblemCode | "ReleaseHeld" | "ReleaseDying")[];
}

/** A device that is known to have a problem. */
export interface AffectedDevice extends DeviceDetails {
  readonly name: string;
  readonly status: DeviceStatus;
  /** What revealed the problem, as `fleetctl status` shows it. */
  readonly detail: string | undefined;
  /** When the problem began, if the device's status records that. */
  readonly since: string | undefined;
}

/** A diagnosis of one device, and what to do about it. */
export interface Remedy {
  /** Replaces the record's `adviceCode`, if the problem has several forms with a code each. */
  readonly code?: string;
  readonly problem: string;
  readonly steps: Steps;
}

type OneOrMore<Item> = readonly [Item, ...Item[]] | readonly [...Item[], Item];

/** What to do, in order. There is at least one step, because `fleetctl status` sends people here to find one. */
export type Steps = OneOrMore<Step>;

export function agentLogSteps(name: string): Steps {
  return [
    commandStep("read the agent's log", logsAction(name)),
    commandStep("or with its earlier runs", logsAction(name, { host: "agent" })),
  ];
}
