import { assert, assertEquals } from "@std/assert";
import { resourceName } from "../../contracts/core/formats.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule, TaskScheduleSpec } from "../../contracts/tasks/task_schedule.ts";
import { endedStatus, runSpec, taskRun } from "../../testing/samples/task_samples.ts";
import { scheduleAdvice } from "./kind.ts";
import { openRunName, planSchedule, runName } from "./schedule_plan.ts";

/** Times are written as `DDThh:mm` in March 2027. */
const iso = (time: string) => new Date(`2027-03-${time}Z`).toISOString();

/** A schedule for 02:00, created on the 1st just after that day's tick. Its runs have three days. */
class Nightly {
  schedule: TaskSchedule = {
    apiVersion: taskRun().apiVersion,
    kind: "TaskSchedule",
    metadata: { ...taskRun().metadata, generation: 1, creationTimestamp: iso("01T02:01") },
    spec: { schedule: { daily: { at: "02:00" } }, template: runSpec({ deadlineSeconds: 3 * 86_400 }) },
  };
  run: TaskRun | null = null;

  /** Reconciles, and returns the due time of the run that it creates. */
  at(time: string, crashes = false): string | undefined {
    const open = this.run?.metadata.name === openRunName(this.schedule) ? this.run : null;
    const { create, status } = planSchedule(this.schedule, open, Date.parse(iso(time)));
    const { apiVersion, metadata, spec } = this.schedule = { ...this.schedule, status };
    if (create === undefined || crashes) return undefined;
    const created = { ...metadata, name: create, creationTimestamp: iso(time) };
    this.run = { apiVersion, kind: "TaskRun", metadata: created, spec: spec.template };
    this.at(time);
    return status.claim?.dueAt.slice(8, 16);
  }

  end(time: string): void {
    this.run &&= { ...this.run, status: endedStatus(Date.parse(iso(time))) };
  }

  change(members: Partial<TaskScheduleSpec>): void {
    const { metadata, spec } = this.schedule;
    const changed = { ...metadata, generation: metadata.generation + 1 };
    this.schedule = { ...this.schedule, metadata: changed, spec: { ...spec, ...members } };
  }

  get skipped(): string | undefined {
    const { lastSkipped } = this.schedule.status ?? {};
    return lastSkipped && `${lastSkipped.dueAt.slice(8, 16)} ${lastSkipped.reason}`;
  }

  advice(time: string): string[] {
    return [...scheduleAdvice(this.schedule, Date.parse(iso(time)))].map(({ code }) => code);
  }
}

Deno.test("a schedule runs at its tick, once, and not for a tick before its creation", () => {
  const one = new Nightly();
  assertEquals([one.at("01T02:02"), one.at("02T01:59:59.999"), one.at("02T02:00")], [undefined, undefined, "02T02:00"]);
  one.run = null;
  assertEquals([one.at("02T02:01"), one.schedule.status?.lastRun?.phase], [undefined, "Deleted"]);
  assertEquals([one.at("03T02:00"), one.skipped, one.advice("03T03:00")], ["03T02:00", undefined, []]);
  assertEquals([one.advice("04T03:00"), one.advice("02T03:00")], [["TickOverdue"], ["ClockWentBack"]]);
});

Deno.test("a tick during an active run is skipped for good, whether or not an operator saw it", () => {
  for (const isSeen of [true, false]) {
    const one = new Nightly();
    one.at("02T02:00");
    if (isSeen) one.at("03T02:00");
    one.end("03T02:01");
    assertEquals([one.at("03T02:02"), one.skipped, one.advice("03T02:02")], [undefined, "03T02:00 RunActive", [
      "RunActive",
    ]]);
    assertEquals(one.at("04T02:00"), "04T02:00");
  }
});

Deno.test("after an outage only the latest tick runs, and only for three hours", () => {
  const [early, late] = [new Nightly(), new Nightly()];
  assertEquals([early.at("20T05:00"), early.skipped], ["20T02:00", "19T02:00 TooLate"]);
  assertEquals([late.at("20T05:00:00.001"), late.skipped], [undefined, "20T02:00 TooLate"]);
});

Deno.test("a run that expired during an outage delays the next one only until it has ended", () => {
  const one = new Nightly();
  one.at("02T02:00");
  assertEquals(one.at("09T02:10"), undefined);
  one.end("09T02:11");
  assertEquals(one.at("09T02:11"), "09T02:00");
});

Deno.test("a crashed operator's claim is taken over once it expires, unless it is too late or suspended", () => {
  const crashed = () => {
    const one = new Nightly();
    one.at("02T02:00", true);
    return one;
  };
  assertEquals(["02T02:03:59", "02T02:04", "02T12:00"].map((time) => crashed().at(time)), [
    undefined,
    "02T02:00",
    undefined,
  ]);
  const one = crashed();
  one.change({ suspend: true });
  assertEquals([one.at("02T02:04"), one.skipped], [undefined, "02T02:00 Suspended"]);
});

Deno.test("neither resuming nor moving a schedule runs a tick that has passed", () => {
  const one = new Nightly();
  one.change({ suspend: true });
  one.at("01T12:00");
  one.change({ suspend: false });
  assertEquals([one.at("02T02:05"), one.skipped], [undefined, "02T02:00 Suspended"]);
  one.change({ schedule: { cron: "0 11 * * *" } });
  assertEquals([one.at("02T11:05"), one.at("03T11:00")], [undefined, "03T11:00"]);
});

Deno.test("a request runs once, even while suspended, unless it is copied, stale or meets an active run", () => {
  const one = new Nightly();
  const request = (at: string, seenAt = at) => {
    one.change({ suspend: true, runRequestedAt: iso(at) });
    return one.at(seenAt) ?? one.skipped;
  };
  assertEquals(request("01T02:00", "01T02:02"), undefined);
  assertEquals(request("01T08:00", "01T08:11"), "01T08:00 TooLate");
  assertEquals([request("01T09:00"), request("01T09:01")], ["01T09:00", "01T09:01 RunActive"]);
  one.end("01T09:02");
  assertEquals(request("01T09:00", "01T09:03"), "01T09:01 RunActive");
});

Deno.test("a stored schedule with invalid grammar is not accepted, and never runs", () => {
  const one = new Nightly();
  one.change({ schedule: { cron: "0 2 * * 7" }, runRequestedAt: iso("07T02:00") });
  assertEquals([one.at("07T02:00"), one.schedule.status?.conditions?.[0]?.reason], [undefined, "InvalidSchedule"]);
});

Deno.test("a run's name is valid and short for any schedule name", () => {
  for (const name of ["a", "a".repeat(253), `${"a".repeat(28)}.b`]) {
    assert(
      resourceName(runName({ ...taskRun().metadata, name }, { dueAt: iso("01T00:00"), manual: true }), "").length <= 63,
    );
  }
});
