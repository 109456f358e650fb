import { assertEquals } from "@std/assert";
import { hasSucceeded } from "../../workloads/plan/plan_slots.ts";
import { cgroupInfo, containerOf, lacksMemoryController } from "./podman_answers.ts";

const JOB = { Id: "1", Names: ["job"], State: "exited", StartedAt: 100, ExitCode: 0 };

Deno.test("containerOf() reads a job as successful although Podman dates its start after its end", () => {
  // A quick job across a full second, and a clock that was set back while it ran.
  for (const ExitedAt of [99, 40]) assertEquals(hasSucceeded(containerOf({ ...JOB, Exited: true, ExitedAt })), true);
});

Deno.test("containerOf() does not take the exit of an earlier run for the end of one that lost power", () => {
  for (const ExitedAt of [0, 99, 100]) {
    assertEquals(hasSucceeded(containerOf({ ...JOB, Exited: false, ExitedAt })), false);
  }
});

Deno.test("only a Podman that would fail on a memory limit lacks the controller", () => {
  const pi = { cgroupManager: "systemd", cgroupVersion: "v2", cgroupControllers: ["cpu", "pids"] };
  const lacks = (changes: object) => lacksMemoryController(cgroupInfo({ host: { ...pi, ...changes } }, ""));
  assertEquals([lacks({}), lacks({ cgroupControllers: [] })], [true, true]);
  const others = [
    { cgroupControllers: ["memory", "pids"] },
    { cgroupControllers: null },
    { cgroupVersion: "v1" },
    { cgroupManager: "cgroupfs" },
  ];
  assertEquals(others.filter(lacks), []);
});
