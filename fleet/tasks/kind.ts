/**
 * The `TaskRun` kind.
 *
 * @module
 */
import { type LeftOutReason, TASK_RUN_IMMUTABLE, type TaskRun, taskRunStatus } from "../../contracts/tasks/task_run.ts";
import { SCHEDULE_UID_LABEL } from "../../contracts/tasks/task_schedule.ts";
import { KIND_RULES } from "../../lib/manifest/kind_rules.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../resources/conditions.ts";
import {
  type Advice,
  type Cell,
  type CellValue,
  type Count,
  type Field,
  numberColumn,
  optional,
  toned,
} from "../display/blocks.ts";
import { age, counted, instantWithAge, someNames, withDetail } from "../display/format.ts";
import { commandStep, type Step } from "../display/suggestions.ts";
import type { FleetAccess, LeftOutDevice } from "../ports/fleet_access.ts";
import {
  ageColumn,
  checkPlacementStep,
  conditionsSection,
  countsSection,
  type Description,
  type KindDefinition,
  LAST_ERROR_COLUMN,
  metadataFields,
  NAME_COLUMN,
  NO_STATUS_ADVICE,
  placementColumns,
  placementFields,
  placementWarnings,
} from "../resources/kind.ts";
import { workloadOf } from "./registry.ts";
import { isRefusedCopy } from "./restored_runs.ts";
import { absenceOf, whyAllLeftOut } from "./targets.ts";
import { starterOf } from "./starter.ts";

export const TASK_KIND: KindDefinition<TaskRun> = {
  ...KIND_RULES.TaskRun,
  status: taskRunStatus,
  immutable: TASK_RUN_IMMUTABLE.message,

  example: `metadata: {name: upgrade-lab}
spec:  # starts immediately, and cannot be changed
  allowedGroups: [production]
  targetSelector: {matchLabels: {site: lab}}
  deadlineSeconds: 21600
  systemUpgradeV1: {}  # or rebootV1: {}; always empty`,
  applyWarnings: placementWarnings,

  singular: "task",
  plural: "tasks",
  aliases: ["runs", "run", "frun"],
  summary: "a one-off operating system upgrade or reboot on a set of devices",
  emptyHint: "start one with 'fleetctl task run'",
  deleteHint: "a deleted task is withdrawn from devices that have not accepted it; the others finish it",

  columns: (nowMs) => [
    NAME_COLUMN,
    { title: "PHASE", cell: phaseCell },
    { title: "REASON", cell: reasonOf },
    { title: "DONE", align: "right", cell: ({ status }) => status && `${status.succeeded}/${status.targets}` },
    optional(1, numberColumn("FAILED", ({ status }) => status?.failed, "bad")),
    { title: "LEFT", optional: 2, cell: (task) => timeLeftCell(task, nowMs) },
    LAST_ERROR_COLUMN,
    ageColumn(nowMs),
  ],
  wideColumns: placementColumns(({ spec }) => spec),
  describe,
};

const PHASE_TONES = { Planning: "faint", Running: "busy", Complete: "good", Failed: "bad" } as const;

function phaseCell({ status }: TaskRun): Cell {
  const phase = status?.phase ?? "Planning";
  return { text: phase, tone: PHASE_TONES[phase] };
}

/** The reason for a task's phase. Some reasons, such as `Releasing`, appear only in the `Complete` condition. */
function reasonOf(task: TaskRun): string | undefined {
  return task.status?.reason ?? conditionOf(task, "Complete")?.reason;
}

function timeLeftMs({ status }: TaskRun, nowMs: number): number | undefined {
  if (status?.expiresAt === undefined || status.completedAt !== undefined) return undefined;
  return Date.parse(status.expiresAt) - nowMs;
}

function timeLeftCell(task: TaskRun, nowMs: number): CellValue {
  const leftMs = timeLeftMs(task, nowMs);
  if (leftMs === undefined) return undefined;
  return leftMs > 0 ? age(leftMs) : toned("passed", "bad");
}

export function workloadText(spec: TaskRun["spec"]): string {
  const { specMember, words } = workloadOf(spec);
  return `${specMember} (${words.summary})`;
}

async function describe(task: TaskRun, nowMs: number, fleet: FleetAccess): Promise<Description> {
  const { metadata, spec, status } = task;
  const leftMs = timeLeftMs(task, nowMs) ?? 0;
  const fields: Field[] = [
    ...metadataFields(metadata, nowMs),
    ["Started by", starterOf(task)],
    ["UID", metadata.uid],
    ["Workload", workloadText(spec)],
    ...placementFields(spec),
    ["Deadline", `${age(spec.deadlineSeconds * 1_000)} after creation${leftMs > 0 ? `, ${age(leftMs)} left` : ""}`],
    ["Phase", phaseCell(task)],
    ["Reason", reasonOf(task)],
    ["Started", status?.startedAt && instantWithAge(status.startedAt, nowMs)],
    ["Ended", status?.completedAt && instantWithAge(status.completedAt, nowMs)],
    ["Last error", toned(status?.lastError, "bad")],
  ];
  const counts: Count[] = status === undefined ? [] : [
    ["targets", status.targets],
    ["canaries", status.canaries],
    ["released", status.released, "busy"],
    ["succeeded", status.succeeded, "good"],
    ["failed", status.failed, "bad"],
    ["left-out", status.incapable, "busy"],
  ];
  const needsLeftOut = status?.reason === "CanaryIncapable" || status?.reason === "NoTargets";
  const leftOut = needsLeftOut ? (await fleet.task(metadata.uid)).leftOut : null;
  return {
    data: { task },
    blocks: [
      { fields },
      countsSection(shell`fleetctl task devices ${metadata.name}`, counts),
      conditionsSection(status?.conditions, nowMs),
    ],
    advice: [...await canaryAdvice(task, nowMs, fleet), ...taskAdvice(task, leftOut ?? [])],
  };
}

/**
 * The maximum number of canaries that `fleetctl describe` looks up to explain why they have not responded to a task.
 * Each takes a separate read. `fleetctl status` checks them all.
 */
const CANARIES_READ_MAX = 100;

async function canaryAdvice({ metadata, status }: TaskRun, nowMs: number, fleet: FleetAccess): Promise<Advice[]> {
  if (status?.reason !== "CanariesReleased") return [];
  const { found, plan } = await fleet.task(metadata.uid);
  const unanswered = plan?.canaries.filter((id) => found.get(id)?.status.kind !== "value") ?? [];
  const canaries = await Promise.all(
    unanswered.slice(0, CANARIES_READ_MAX).map(async (id) => {
      // Ignore a device that cannot be read, because `fleetctl status` reports that separately.
      const device = await fleet.store.get("Device", id).catch(() => undefined);
      const absence = device === undefined ? undefined : absenceOf(device, nowMs);
      return absence === undefined ? [] : [withDetail(id, absence)];
    }),
  );
  const absent = canaries.flat();
  return absent.length === 0 ? [] : [{
    code: "CanaryUnavailable",
    problem: `No other device starts until every canary has succeeded; waiting for ${someNames(absent)}`,
    steps: ["bring it back before the deadline, or move its label to another device and start a new task"],
  }];
}

/**
 * The advice to keep a bad package from the fleet. Repairing only the canary is not enough: it then has nothing left to
 * install, so it passes the next task, and the other devices install the bad package.
 */
export const CORRECT_PACKAGE_STEP =
  "if a package is at fault, forbid that version with an apt pin in your settings (docs/guides/settings.md): " +
  "repairing the canary protects no other device";

/**
 * What to do about a task that is blocked or has failed. A failed task never resumes, so most advice ends with starting
 * a new one.
 *
 * @param leftOut The devices that the task left out. The advice for `NoTargets` and `CanaryIncapable` depends on their
 *   reasons
 */
export function taskAdvice({ metadata, spec, status }: TaskRun, leftOut: readonly LeftOutDevice[] = []): Advice[] {
  if (status === undefined) return [NO_STATUS_ADVICE];
  const { reason } = status;
  if (reason === undefined) return [];
  const advise = (problem: string, steps: Step[]) => [{ code: reason, problem, steps }];
  const list = (phase: string) => shell`fleetctl task devices ${metadata.name} --phase ${phase}`;
  const { incapable, words } = workloadOf(spec);
  const isReboot = spec.rebootV1 !== undefined;
  const cures = (devices: readonly LeftOutDevice[], whose: string): Step[] => {
    const isAmongReasons = (cause: LeftOutReason) => devices.some(({ reason }) => reason === cause);
    return [
      ...isAmongReasons("OnHold")
        ? [commandStep(`wait for ${whose} hold to end, or end it`, shell`fleetctl device unhold NAME`)]
        : [],
      ...isAmongReasons(incapable) ? [words.incapable] : [],
    ];
  };
  const retrySteps = (retry: string) => {
    if (status.unprovenCanary === undefined) return [retry];
    const isScheduled = metadata.labels?.[SCHEDULE_UID_LABEL] !== undefined;
    return [
      CORRECT_PACKAGE_STEP,
      isScheduled ? commandStep("resume the task's schedule", shell`fleetctl schedule resume NAME`) : retry,
    ];
  };
  switch (reason) {
    case "WaitingForGroups":
      return advise("The operator cannot read the devices' groups; it retries until the deadline", [
        "fix the group source named in the last error",
      ]);
    case "PlanNotWritten":
      return advise("The operator cannot store the plan; it retries until the deadline", [
        "check the fleet-operator log and the free storage in NATS",
      ]);
    case "NoTargets":
      if (!status.incapable) {
        return advise("When the task was planned, no device matched it", [checkPlacementStep(spec)]);
      }
      return advise(`When the task was planned, ${whyAllLeftOut(spec, leftOut)}`, [
        commandStep("see which devices were left out, and why", list("left-out")),
        ...cures(leftOut, "a device's"),
        "start a new task once a device can take part",
      ]);
    case "CanaryIncapable":
      return advise(`The task had to leave out a device labeled canary=true, so no device was ${words.done}`, [
        commandStep("see why", shell`fleetctl task devices ${metadata.name} --phase left-out -l canary=true`),
        ...cures(leftOut.filter(({ isCanary }) => isCanary), "the canary's"),
        "start a new task once the canary can take part, or after moving its label to another device",
      ]);
    case "TooManyTargets":
      return advise("More devices matched than one task can hold", ["start several tasks with narrower selectors"]);
    case "TargetRevoked":
      return advise(
        "A target left the allowed groups before the task reached it, and a planned task cannot change its targets",
        [
          "check whether the device should be in those groups, then start a new task",
        ],
      );
    case "CanaryFailed":
      if (status.awaitedDeployment !== undefined) {
        const { device, name } = status.awaitedDeployment;
        return advise(
          `Deployment ${name} did not recover on a canary, so the remaining devices were not ${words.done}`,
          [
            commandStep("find the cause", shell`fleetctl describe device ${device}`),
            ...retrySteps("fix it, then start a new task"),
          ],
        );
      }
      // Only a held canary stops a task in which no device has failed.
      if (status.failed === 0) {
        return advise(
          `A canary has undone the settings that your repository offers, so no other device was ${words.done}`,
          [
            "correct the settings and publish a new build, then start a new task",
          ],
        );
      }
      return advise(
        `A canary failed, so the remaining devices were not ${words.done}${
          isReboot ? "" : "; successful upgrades are not undone"
        }`,
        [
          commandStep("find the cause", list("failed")),
          ...retrySteps("fix it, then start a new task"),
        ],
      );
    case "CanaryTimedOut":
      return advise(`A canary missed the deadline, so the remaining devices were not ${words.done}`, [
        commandStep("see whether it was slow or never answered", list("failed")),
        ...retrySteps("start a new task, with a longer deadline if it was slow"),
      ]);
    case "DevicesFailed":
      return advise(`The ${words.noun} failed on ${counted(status.failed, "device")}`, [
        commandStep("find the cause", list("failed")),
        isReboot
          ? "fix it, then reboot those devices alone: a new task for all would reboot the others again"
          : "fix it, then start a new task; devices that are up to date will have nothing to do",
      ]);
    case "DeadlineExceeded":
      return advise("The task missed its deadline; devices that accepted it will finish and be counted as late", [
        status.targets === 0
          ? "it was never planned: check that fleet-operator is running"
          : commandStep("see which devices were slow or never answered", list("failed")),
        "start a new task",
      ]);
    case "PlanLost":
      if (isRefusedCopy(status)) {
        return advise(`The task is a copy of an earlier one, as from a backup, so no device was ${words.done}`, [
          commandStep("delete it", shell`fleetctl delete task ${metadata.name}`),
          `if the devices do need ${isReboot ? "a reboot" : "an upgrade"}, start a new task`,
        ]);
      }
      return advise("The operator cannot read the stored plan, so the task's targets are unknown", [
        "check whether the task-plan bucket was lost or restored from a backup",
        "start a new task",
      ]);
    default:
      return [];
  }
}
