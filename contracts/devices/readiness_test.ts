import { assert, assertEquals } from "@std/assert";
import { STATUS_TEXT_MAX_CHARS } from "../core/limits.ts";
import {
  ENVIRONMENT_STEPS,
  EXIT_ENVIRONMENT,
  formatReadinessStatus,
  READINESS_STEPS,
  readinessStepOf,
} from "./readiness.ts";
import { pure } from "../../testing/pure.ts";

pure("every readiness step round-trips, whatever the message", () => {
  for (const step of READINESS_STEPS) {
    for (const message of ["waits", "", "[nats] nested", "two\nlines", "x".repeat(2_000), "😀".repeat(600)]) {
      const text = formatReadinessStatus(step, message);
      assertEquals(readinessStepOf(text), step);
      // A supervisor may trim what it received.
      assertEquals(readinessStepOf(text.trim()), step);
      assert(text.length <= STATUS_TEXT_MAX_CHARS && text.isWellFormed() && !text.includes("\n"), text);
    }
  }
});

pure("a readiness text exactly at the limit is not truncated", () => {
  const start = "[nats] ".length;
  for (const chars of [STATUS_TEXT_MAX_CHARS - 1, STATUS_TEXT_MAX_CHARS]) {
    assertEquals(formatReadinessStatus("nats", "x".repeat(chars - start)).length, chars);
  }
  const cut = formatReadinessStatus("nats", "x".repeat(STATUS_TEXT_MAX_CHARS + 1 - start));
  assertEquals([cut.length, cut.at(-1)], [STATUS_TEXT_MAX_CHARS, "…"]);
});

pure("readinessStepOf() finds no step in any other text", () => {
  for (
    const text of ["", "ready", "[", "[]", "[unknown] x", " [nats] x", "nats: x", "[nats]x", "[NATS] x", "x [nats] y"]
  ) {
    assertEquals(readinessStepOf(text), undefined, text);
  }
});

pure("only readiness steps that say nothing about the binary count as environment steps", () => {
  for (const step of ENVIRONMENT_STEPS) assert(READINESS_STEPS.includes(step));
  for (const step of ["lock", "config", "updater", "version", "ready"] as const) {
    assert(!ENVIRONMENT_STEPS.has(step), step);
  }
  assertEquals(EXIT_ENVIRONMENT, 75);
});
