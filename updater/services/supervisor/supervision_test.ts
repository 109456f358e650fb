import { assertEquals } from "@std/assert";
import { startResult } from "./supervision.ts";

Deno.test("startResult() uses systemd's result names", () => {
  assertEquals(startResult({ exitCode: 0 }), { result: "protocol", exitCode: 0 });
  assertEquals(startResult({ exitCode: 1 }), { result: "exit-code", exitCode: 1 });
  assertEquals(startResult({ exitCode: 75 }), { result: "exit-code", exitCode: 75 });
  assertEquals(startResult({ signal: "SIGSEGV" }), { result: "signal", signal: "SIGSEGV" });
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM", "SIGPIPE"]) {
    assertEquals(startResult({ signal }), { result: "protocol", signal });
  }
});

Deno.test("startResult() treats an unknown end as a silent exit", () => {
  assertEquals(startResult({}), { result: "protocol", exitCode: 0 });
});
