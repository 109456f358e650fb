import { assertEquals } from "@std/assert";
import { createLogger } from "../../lib/log.ts";
import { OUTAGE_ERRORS_TOLD_MAX, OutageReporter } from "./outage_reporter.ts";

function reporter() {
  const lines: string[] = [];
  const summary: string[] = [];
  const log = createLogger({ sink: (line) => lines.push(JSON.parse(line).message), format: "json" });
  return { lines, summary, reporter: new OutageReporter(log, (text) => summary.push(text)) };
}

Deno.test("OutageReporter reports an outage of any length in a few lines", () => {
  const { lines, summary, reporter: outage } = reporter();
  for (let tries = 0; tries < 1_000; tries++) {
    outage.onStatus({ kind: "disconnected" });
    outage.onStatus({ kind: "reconnecting" });
    outage.onStatus({ kind: "error", message: "connection refused" });
    outage.onStatus({ kind: "auth-error", message: "Authorization Violation" });
  }
  outage.onStatus({ kind: "connected", server: "s" });
  assertEquals(lines, [
    "disconnected from NATS",
    "NATS reported an error",
    "NATS refused the login",
    "NATS is connected",
  ]);
  assertEquals(summary, ["disconnected from NATS, workloads keep running", "connected to NATS"]);
  outage.onStatus({ kind: "disconnected" });
  assertEquals(lines.at(-1), "disconnected from NATS");
});

Deno.test("OutageReporter logs an error on a live connection once", () => {
  const { lines, reporter: outage } = reporter();
  for (let tries = 0; tries < 100; tries++) outage.onStatus({ kind: "error", message: "permissions violation" });
  assertEquals(lines, ["NATS reported an error"]);
});

for (const extra of [-1, 0, 1]) {
  const errors = OUTAGE_ERRORS_TOLD_MAX + extra;
  Deno.test(`OutageReporter with ${errors} different errors reports at most ${OUTAGE_ERRORS_TOLD_MAX}`, () => {
    const { lines, reporter: outage } = reporter();
    outage.onStatus({ kind: "disconnected" });
    for (let server = 0; server < errors; server++) outage.onStatus({ kind: "error", message: `server ${server}` });
    assertEquals(lines.length, 1 + Math.min(errors, OUTAGE_ERRORS_TOLD_MAX));
  });
}
