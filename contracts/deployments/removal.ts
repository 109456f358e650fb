/**
 * The fields of a deployment's status that keep a mistaken edit from removing the deployment from devices. They record
 * the groups and labels last applied, and how many devices still keep the deployment.
 *
 * @module
 */
import { type Decoder, integer, list, object, optional } from "../core/codec.ts";
import { groupName, instant, labels, sha256Hex } from "../core/formats.ts";
import { GROUPS_MAX } from "../core/limits.ts";
import { described } from "../core/schema.ts";

/** Decodes `status.placement`. */
export const appliedPlacement: Decoder<AppliedPlacement> = object({
  allowedGroups: described("As in the spec.", list(groupName, GROUPS_MAX)),
  matchLabels: described("As in the spec's targetSelector.", optional(labels)),
  generation: described("The last generation that had these groups and labels.", integer(1)),
});
/** The groups and labels that were last used to decide which devices get a deployment and which lose it. */
export type AppliedPlacement = {
  readonly allowedGroups: string[];
  readonly matchLabels?: Record<string, string>;
  readonly generation: number;
};

/** Decodes `status.retained`. */
export const retainedDevices: Decoder<RetainedDevices> = object({
  devices: described("The number of these devices.", integer(0)),
  generation: described(
    "Set spec.acknowledgedHold to 'removal-' and this number to remove them now, as 'fleetctl deployment proceed' does.",
    integer(1),
  ),
  removeAt: described("When they remove it. Absent while the spec is not accepted.", optional(instant)),
  placementDigest: described("Identifies the groups and labels of the edit that waits.", optional(sha256Hex)),
});
/** The devices that keep a deployment although its spec no longer targets them. */
export type RetainedDevices = {
  readonly devices: number;
  readonly generation: number;
  readonly removeAt?: string;
  readonly placementDigest?: string;
};
