/**
 * The documents that the API answers with. Every answer passes through one of these decoders, which drop what they do
 * not list. Users' programs rely on them, so only add to them.
 *
 * @module
 */
import { LOG_LINE_MAX_CHARS, LOG_LINES_MAX } from "../../contracts/containers/logs.ts";
import { containerName } from "../../contracts/containers/podman_workload.ts";
import { flag, integer, list, object, optional, text } from "../../contracts/core/codec.ts";
import { detail, deviceId, instant, reason } from "../../contracts/core/formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../contracts/core/limits.ts";
import { described } from "../../contracts/core/schema.ts";
import { usageAnswer } from "../../contracts/devices/usage.ts";
import { deviceSummary } from "../access/device_summary.ts";

/** Maximum number of devices in one answer. Up to this many, only their own documents are read. */
export const PAGE_MAX = 100;
/** Maximum number of findings, and of activities, in a status. */
export const STATUS_ITEMS_MAX = 1_000;

const count = (meaning: string) => described(meaning, integer(0));
const containerNames = (meaning: string) => described(meaning, list(containerName, DEPLOYMENT_CONTAINERS_MAX));
const subject = described("What it concerns: 'fleet', or a kind and a name such as deployment/web.", detail);

/** The documents, by their names in the OpenAPI document. */
export const DOCUMENTS = {
  Device: deviceSummary,
  DeviceList: object({
    items: described("The devices, sorted by name.", list(deviceSummary, PAGE_MAX)),
    next: described("Pass this as 'after' to get the next page. Absent on the last page.", optional(deviceId)),
  }),
  Log: object({
    lines: described(
      "The lines, oldest first.",
      list(
        object({
          at: described("When it was written, by the device's clock.", instant),
          text: described("The line.", text({ what: "text", minChars: 0, maxChars: LOG_LINE_MAX_CHARS })),
        }),
        LOG_LINES_MAX,
      ),
    ),
    isCut: described("Whether older lines that were asked for are left out.", flag),
    notes: described("What people should know about the lines.", list(detail, 16)),
  }),
  Usage: usageAnswer,
  Restart: object({
    restarted: containerNames("The containers that run again."),
    waiting: containerNames("Those that are stopping or stopped, and that the device will start by itself."),
    killed: containerNames("Those that were killed, because they had not stopped within their timeout."),
    stopSecondsLeft: described("Set if a container is still stopping: how long that may take.", optional(integer(0))),
  }),
  Status: object({
    at: described("When the status was worked out.", instant),
    isComplete: described("False while data that could reveal more findings is unread. Ask again soon.", flag),
    devices: count("The number of devices that are not retired."),
    health: described(
      "How many devices have each 'health', as the operator last judged it. The finding OperatorDown outdates that.",
      object({ up: integer(0), down: integer(0), silent: integer(0), excused: integer(0) }),
    ),
    findings: described(
      "The problems that need a person, urgent ones first. 'fleetctl status' adds their causes.",
      list(
        object({
          code: described("The kind of problem, as in 'fleetctl status'.", reason),
          urgent: described("Whether it is worth waking someone.", flag),
          subject,
          what: described("The problem, for people.", detail),
          since: described("When it began, if that is known.", optional(instant)),
        }),
        STATUS_ITEMS_MAX,
      ),
    ),
    underWay: described(
      "The rollouts and tasks that have not ended.",
      list(
        object({
          subject,
          state: described("How far it is, for people.", detail),
          targets: count("The devices that it is meant for."),
          succeeded: count("Those on which it has succeeded."),
          failed: count("Those on which it has failed."),
        }),
        STATUS_ITEMS_MAX,
      ),
    ),
  }),
  Error: object({
    code: described("A stable code, such as E_NOT_FOUND.", text({ what: "a code", maxChars: 64 })),
    message: described("One line for people. Its wording may change.", detail),
  }),
};
export type DocumentName = keyof typeof DOCUMENTS;
