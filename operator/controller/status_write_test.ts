import { assertEquals } from "@std/assert";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { taskRun } from "../../testing/samples/task_samples.ts";
import { StatusWriter, WriteThrottle } from "./status_write.ts";

function at(resourceVersion: string): TaskRun {
  const run = taskRun();
  return { ...run, metadata: { ...run.metadata, resourceVersion } };
}

for (
  const [what, watched, expected] of [
    ["is cached if the watch has reported nothing new", at("1"), "2"],
    ["does not replace an edit that overtook it", at("3"), "3"],
    ["does not undo a deletion that overtook it", undefined, undefined],
  ] as const
) {
  Deno.test(`the response to a status write ${what}`, async () => {
    let cached: TaskRun | undefined = at("1");
    const replaceStatus = () => {
      cached = watched;
      return Promise.resolve({ ok: true, resource: at("2") });
    };
    const store = { replaceStatus } as unknown as ResourceStore;
    const writer = new StatusWriter("TaskRun", { clock: new FakeClock(), statusWriteIntervalMs: 0, store }, {
      get: () => cached,
      put: (written) => cached = written,
    });
    await writer.write(at("1"), { phase: "Running" } as NonNullable<TaskRun["status"]>);
    assertEquals(cached?.metadata.resourceVersion, expected);
  });
}

Deno.test("each object may be written once per interval, on its own timer", async () => {
  const clock = new FakeClock();
  const throttle = new WriteThrottle(1_000, clock);
  assertEquals(throttle.waitMs("a"), 0);
  throttle.mark("a");
  await clock.advance(400);
  throttle.mark("b");
  assertEquals([throttle.waitMs("a"), throttle.waitMs("b")], [600, 1_000]);
  await clock.advance(599);
  assertEquals(throttle.waitMs("a"), 1);
  await clock.advance(1);
  assertEquals([throttle.waitMs("a"), throttle.waitMs("b")], [0, 400]);
});

Deno.test("an object is forgotten once it may be written again", async () => {
  const clock = new FakeClock();
  const throttle = new WriteThrottle(1_000, clock);
  for (let index = 0; index < 100; index++) throttle.mark(`k${index}`);
  await clock.advance(1_000);
  throttle.mark("last");
  assertEquals(throttle.size, 1);
});
