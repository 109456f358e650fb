import { assertEquals } from "@std/assert";
import { hasSucceeded } from "../workloads/plan_slots.ts";
import { containerOf } from "./podman_answers.ts";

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
