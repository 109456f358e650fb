import { assertEquals } from "@std/assert";
import { app } from "../../../testing/agent/workload_stories.ts";
import { afterInterruption, isExcused } from "./excused_exits.ts";

const STACK = [
  app("db", "1"),
  app("migrate", "1", undefined, { restartPolicy: "no", dependsOn: [{ name: "db", condition: "healthy" }] }),
  app("api", "1", undefined, { dependsOn: [{ name: "migrate", condition: "completed" }] }),
  app("web", "1", undefined, { dependsOn: [{ name: "api" }] }),
  app("worker", "1"),
];

for (
  const [changed, excused] of [
    [["db"], ["api", "web", "worker"]],
    [["db", "migrate", "api"], ["api", "web", "worker"]],
    [["migrate"], ["db", "worker"]],
    [["migrate", "api"], ["db", "web", "worker"]],
    [["migrate", "web"], ["db", "api", "worker"]],
  ] as const
) {
  Deno.test(`a change of ${changed.join(", ")} excuses the exits of ${excused.join(", ")}`, () => {
    const downtime = afterInterruption(undefined, { kind: "containers", names: changed }, STACK, 0);
    for (const name of changed) downtime.servers.set(name, { kind: "started", endsMs: 60_000 });
    const names = STACK.map(({ name }) => name);
    assertEquals(names.filter((name) => isExcused(name, STACK, downtime, 0)), [...excused]);
  });
}
