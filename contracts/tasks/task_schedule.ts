/**
 * `TaskSchedule`: creates a `TaskRun` at recurring times, called ticks. All times are UTC.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, object, oneOf, optional, refined, text } from "../core/codec.ts";
import { detail, deviceId, instant, reason, resourceName, shortText } from "../core/formats.ts";
import { CRON_MAX_CHARS } from "../core/limits.ts";
import { type Condition, conditions, observedGeneration, type StoredResource } from "../resources/resource.ts";
import { described, withRules } from "../core/schema.ts";
import { writtenTime } from "../resources/spec_fields.ts";
import { TASK_RUN_PHASES, type TaskRunSpec, taskRunSpec } from "./task_run.ts";
import { weekdayAs, WEEKDAYS, withShortWeekdays } from "../core/weekdays.ts";

/** The label on a run that holds the UID of the schedule that created it. */
export const SCHEDULE_UID_LABEL = "fleet.nationtech.io/schedule-uid";
/** The annotation that says who has asked a schedule for an extra task: its `runRequestedAt`, a space, and the person. */
export const RUN_REQUESTED_BY_ANNOTATION = "fleet.nationtech.io/run-requested-by";

const timeOfDay = text({
  what: "a UTC time of day from 00:00 to 23:59",
  maxChars: 5,
  pattern: /^(?:[01][0-9]|2[0-3]):[0-5][0-9]$/,
});

const NO_ZONE = "names a time zone, but schedules are always UTC";
const FIVE_FIELDS = "must have exactly 5 fields (minute, hour, day of month, month, day of week)";
const BOTH_DAYS =
  "restricts both day of month and day of week, which cron programs read differently; set one of them to *";
const ONE_FORM = "must have exactly one of daily, weekly, yearly and cron";

/**
 * Decodes a cron expression. It checks only what an API server can check too; `cronValues` checks each field's grammar.
 */
const cronExpression = text({
  what: "a cron expression",
  maxChars: CRON_MAX_CHARS,
  check: (value) => {
    if (value.includes("TZ=")) return NO_ZONE;
    const fields = value.match(/[^ \t\r\n]+/g) ?? [];
    if (fields.length !== 5) {
      return `${FIVE_FIELDS}, not ${fields.length}`;
    }
    if (fields[2] === "*" || fields[4] === "*") return undefined;
    return BOTH_DAYS;
  },
});

const at = described('The time of day in UTC, such as "02:30".', timeOfDay);

const forms = object({
  daily: described("Fires every day.", optional(object({ at }))),
  weekly: described("Fires every week.", optional(object({ day: described("The weekday.", weekdayAs(WEEKDAYS)), at }))),
  yearly: described(
    "Fires every year.",
    optional(object({
      month: described("The month, where 1 is January.", integer(1, 12)),
      day: described("The day of the month.", integer(1, 31)),
      at,
    })),
  ),
  cron: described(
    "Fires whenever the time matches.",
    optional(withRules(
      refined(cronExpression, withShortWeekdays),
      { rule: "!self.contains('TZ=')", message: "must not name a time zone: schedules are always UTC" },
      { rule: String.raw`self.matches(r'^\s*(\S+\s+){4}\S+\s*$')`, message: FIVE_FIELDS },
      {
        rule: String.raw`!self.matches(r'^\s*(\S+\s+){2}([^\s*]|\S\S+)\s+\S+\s+([^\s*]|\S\S+)\s*$')`,
        message: "must have * as the day of month or the day of week",
      },
    )),
  ),
});

/** Decodes when a schedule fires, in exactly one of four forms. */
export const recurrence: Decoder<Recurrence> = withRules(
  refined(forms, (given, path) => {
    if (Object.keys(given).length !== 1) throw decodeError(path, ONE_FORM);
    return given;
  }),
  {
    rule: "[has(self.daily), has(self.weekly), has(self.yearly), has(self.cron)].exists_one(is, is)",
    message: ONE_FORM,
  },
);
/** When a schedule fires. */
export type Recurrence = {
  readonly daily?: { readonly at: string };
  readonly weekly?: { readonly day: (typeof WEEKDAYS)[number]; readonly at: string };
  readonly yearly?: { readonly month: number; readonly day: number; readonly at: string };
  readonly cron?: string;
};

/**
 * Decodes the spec of a schedule of system upgrades or reboots. It ignores unknown fields; `validateManifest` finds typos.
 *
 * Pass the `spec` of a `TaskSchedule`, not the whole resource. The NATS store keeps that resource in the bucket
 * `fleet-resources`, under `taskschedule.<name>`.
 */
export const taskScheduleSpec: Decoder<TaskScheduleSpec> = object({
  schedule: described("When it fires, in UTC.", recurrence, {
    "x-kubernetes-map-type": "atomic",
  }),
  template: described("The spec of each TaskRun. A change affects only later tasks.", taskRunSpec),
  suspend: described("If true, every tick is skipped. An active task continues.", optional(flag)),
  runRequestedAt: described("Asks for one extra task at this time, even while suspended.", optional(writtenTime)),
  acknowledgedTask: described(
    "Set it to status.stoppedBy.task to resume a schedule that a canary has stopped, as 'fleetctl schedule resume' does.",
    optional(resourceName),
  ),
});
/** The spec of a schedule. */
export type TaskScheduleSpec = {
  readonly schedule: Recurrence;
  readonly template: TaskRunSpec;
  readonly suspend?: boolean;
  readonly runRequestedAt?: string;
  readonly acknowledgedTask?: string;
};

/** Why a schedule created no run although one was due or requested. */
export const SKIP_REASONS = ["RunActive", "Suspended", "TooLate"] as const;
/** One of {@link SKIP_REASONS}. */
export type SkipReason = (typeof SKIP_REASONS)[number];

const trigger = {
  dueAt: described("The tick, or the time of the request.", instant),
  manual: described("Whether it was a request.", flag),
};

const claim = object({ ...trigger, expiresAt: described("When another operator may take over.", instant) });

const lastRun = object({
  name: described("The name of the TaskRun.", resourceName),
  ...trigger,
  phase: described("Its phase, or Deleted if it was deleted before it ended.", oneOf([...TASK_RUN_PHASES, "Deleted"])),
  reason: described("Why it ended.", optional(reason)),
  expiresAt: described("Its deadline.", instant),
  completedAt: described("When it ended, or was found deleted.", optional(instant)),
  unprovenCanary: described("As in the status of the TaskRun.", optional(deviceId)),
});

const stoppedBy = object({
  task: described("The name of the TaskRun. Copy it to spec.acknowledgedTask to resume the schedule.", resourceName),
  canary: described("The canary that failed or stayed away after its packages began to change.", deviceId),
  at: described("When the TaskRun ended.", instant),
});

const lastSkipped = object({
  ...trigger,
  reason: described(`One of ${SKIP_REASONS.join(", ")}.`, reason),
  message: described("The reason in words.", detail),
});

/** Decodes the status of a schedule. */
export const taskScheduleStatus: Decoder<TaskScheduleStatus> = object({
  cron: described("The schedule as a cron expression. Absent if it is not accepted.", optional(shortText)),
  since: described("When that expression took effect. Earlier ticks never run.", optional(instant)),
  lastTick: described("The latest tick that was run or skipped.", optional(instant)),
  lastRequest: described("The latest runRequestedAt that was run or skipped.", optional(instant)),
  nextTick: described(
    "The next tick. Absent if the schedule is suspended, stopped or not accepted.",
    optional(instant),
  ),
  claim: described("The task that an operator is about to create.", optional(claim)),
  lastRun: described("The latest task.", optional(lastRun)),
  lastSkipped: described("The latest tick or request that got no task.", optional(lastSkipped)),
  stoppedBy: described("The task that has stopped the schedule. Every tick is skipped meanwhile.", optional(stoppedBy)),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a schedule. */
export type TaskScheduleStatus = {
  readonly cron?: string;
  readonly since?: string;
  readonly lastTick?: string;
  readonly lastRequest?: string;
  readonly nextTick?: string;
  readonly claim?: { readonly dueAt: string; readonly manual: boolean; readonly expiresAt: string };
  readonly lastRun?: {
    readonly dueAt: string;
    readonly manual: boolean;
    readonly name: string;
    readonly phase: "Planning" | "Running" | "Complete" | "Failed" | "Deleted";
    readonly reason?: string;
    readonly expiresAt: string;
    readonly completedAt?: string;
    readonly unprovenCanary?: string;
  };
  readonly lastSkipped?: {
    readonly dueAt: string;
    readonly manual: boolean;
    readonly reason: string;
    readonly message: string;
  };
  readonly stoppedBy?: { readonly task: string; readonly canary: string; readonly at: string };
  readonly conditions?: Condition[];
  readonly observedGeneration?: number;
};

/** A stored schedule. */
export type TaskSchedule = StoredResource<"TaskSchedule", TaskScheduleSpec, TaskScheduleStatus>;
