import { assertEquals } from "@std/assert";
import { containerOf } from "../../../testing/samples/workload_samples.ts";
import { isOverdue } from "./migration_wait.ts";

Deno.test("a container is overdue once it is unhealthy, or its hanging check has had time for every retry", () => {
  const healthCheck = { command: ["true"], intervalSeconds: 10, timeoutSeconds: 5, retries: 2, startPeriodSeconds: 15 };
  const wanted = containerOf("db", { healthCheck });
  const over = (health: "starting" | "healthy" | "unhealthy") =>
    [59_999, 60_000, 60_001].map((runsMs) => isOverdue(wanted, { health }, runsMs));
  assertEquals(over("starting"), [false, false, true]);
  assertEquals(over("unhealthy"), [true, true, true]);
  assertEquals(over("healthy"), [false, false, false]);
});
