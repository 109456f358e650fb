import { assertEquals, assertStringIncludes } from "@std/assert";
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { ATTEMPT_MAX_BYTES, CLOCK_EARLIEST_MS, INSTALL_RESERVE_BYTES } from "../../contracts/core/limits.ts";
import {
  JOURNAL_CORRUPT,
  UPDATER_ERROR_CODES,
  type UpdaterErrorCode,
} from "../../contracts/updater/updater_protocol.ts";
import { bytesOf } from "../../testing/bytes.ts";
import {
  attemptOf,
  DEVICE_ID,
  STARTED_AT,
  statusOf,
  updaterStateOf,
  uuidOf,
  viewOf,
} from "../../testing/samples/agent_samples.ts";
import {
  type AgentIntent,
  decideIntent,
  identityOf,
  type IntentDecision,
  type IntentFacts,
  judgeResponse,
  readIntent,
  type ValidAgentIntent,
} from "./agent_rules.ts";

function invalid(intent: AgentIntent) {
  if (intent.kind !== "invalid") throw new Error(`the intent is ${intent.kind}`);
  return intent;
}

Deno.test("readIntent() keeps the document unchanged and digests all of it", () => {
  const document = { ...attemptOf(1), note: { newer: true } };
  const intent = readIntent(bytesOf(document), 7);
  if (intent.kind !== "attempt") throw new Error(intent.error);
  assertEquals(intent.document, document);
  assertEquals(intent.attempt, attemptOf(1));
  assertEquals(intent.digest, canonicalDigest(document));
  assertEquals(intent.revision, 7);
  assertEquals(intent.identity, identityOf({ attemptId: uuidOf(1), attemptDigest: intent.digest }));
});

Deno.test("readIntent() distinguishes attempts that share a UUID but differ in content", () => {
  const first = readIntent(bytesOf(attemptOf(1)), 1);
  const second = readIntent(bytesOf(attemptOf(1, { targetVersion: "3.0.0" })), 2);
  assertEquals(first.identity === second.identity, false);
  assertEquals(readIntent(bytesOf(attemptOf(1)), 3).identity, first.identity);
});

Deno.test("readIntent() identifies an intent without a valid UUID by its revision", () => {
  for (const value of [new Uint8Array(), bytesOf("x"), bytesOf(null), bytesOf([1]), new Uint8Array([0xff])]) {
    const intent = invalid(readIntent(value, 9));
    assertEquals(intent.reason, "InvalidIntent");
    assertEquals(intent.attemptId, undefined);
    assertEquals(intent.identity, identityOf({ rejectedRevision: 9 }));
  }
  const intent = invalid(readIntent(bytesOf(attemptOf(1, { attemptId: uuidOf(1).toUpperCase() })), 9));
  assertEquals(intent.reason, "InvalidUuid");
  assertStringIncludes(intent.error, "attemptId: ");
  assertEquals(intent.identity, identityOf({ rejectedRevision: 9 }));
});

Deno.test("readIntent() keeps the UUID of an otherwise invalid intent, and names the field", () => {
  const cases: [string, Partial<Record<keyof ReturnType<typeof attemptOf>, unknown>>][] = [
    ["targetVersion", { targetVersion: "../1" }],
    ["targetVersion", { targetVersion: "1.0.0".padEnd(65, "0") }],
    ["targetVersion", { targetVersion: "1.0 .0" }],
    ["deviceId", { deviceId: "a.b" }],
    ["arch", { arch: "riscv64" }],
    ["artifact.url", { artifact: { ...attemptOf(1).artifact, url: "http://artifacts.example/a" } }],
    ["artifact", { artifact: 1 }],
  ];
  for (const [field, overrides] of cases) {
    const intent = invalid(readIntent(bytesOf({ ...attemptOf(1), ...overrides }), 9));
    assertEquals(intent.reason, "InvalidIntent");
    assertStringIncludes(intent.error, `${field}: `);
    assertEquals(intent.attemptId, uuidOf(1));
    assertEquals(intent.digest?.length, 64);
  }
});

Deno.test("readIntent() refuses a newer schema", () => {
  assertEquals(invalid(readIntent(bytesOf(attemptOf(1, { schema: 2 })), 9)).reason, "SchemaUnsupported");
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`readIntent() applies its size limit to ${ATTEMPT_MAX_BYTES + extra} bytes`, () => {
    const text = JSON.stringify(attemptOf(1)).padEnd(ATTEMPT_MAX_BYTES + extra, " ");
    const intent = readIntent(new TextEncoder().encode(text), 9);
    assertEquals(intent.kind, extra > 0 ? "invalid" : "attempt");
    // What is too large is not looked into, not even for its UUID.
    if (extra > 0) assertEquals(invalid(intent).attemptId, undefined);
  });
}

Deno.test("readIntent() rejects text that canonical JSON cannot express", () => {
  const text = JSON.stringify({ ...attemptOf(1), note: "x" }).replace('"x"', '"\\ud800"');
  assertEquals(invalid(readIntent(new TextEncoder().encode(text), 9)).reason, "InvalidIntent");
});

const FACTS: IntentFacts = {
  deviceId: DEVICE_ID,
  arch: "x86_64",
  updater: updaterStateOf(),
  published: null,
  nowMs: CLOCK_EARLIEST_MS,
  freeBytes: null,
};

function decide(document: unknown, facts: Partial<IntentFacts> = {}): IntentDecision {
  return decideIntent(readIntent(bytesOf(document), 5), { ...FACTS, ...facts });
}

/** The decision in one word, with its reason. */
function brief(decision: IntentDecision): string {
  switch (decision.kind) {
    case "reject":
      return `reject ${decision.rejection.reason} ${decision.rejection.failureClass}`;
    case "defer":
      return `defer ${decision.reason}`;
    default:
      return decision.kind;
  }
}

const OTHER = attemptOf(2);

Deno.test("decideIntent() forwards an attempt for this device when nothing blocks it", () => {
  assertEquals(brief(decide(attemptOf(1))), "forward");
  for (const phase of ["committed", "failed"] as const) {
    assertEquals(brief(decide(attemptOf(1), { updater: updaterStateOf(viewOf(OTHER, phase)) })), "forward");
  }
});

Deno.test("decideIntent() rejects an attempt that is not meant for this device", () => {
  const cases: [Partial<AgentUpgradeAttempt>, string][] = [
    [{ deviceId: "device-2" }, "reject WrongDevice policy"],
    [{ arch: "aarch64" }, "reject WrongArchitecture policy"],
    [{ attemptId: "not-a-uuid" }, "reject InvalidUuid policy"],
    [{ targetVersion: ".." }, "reject InvalidIntent policy"],
    [{ schema: 2 }, "reject SchemaUnsupported policy"],
  ];
  for (const [overrides, expected] of cases) assertEquals(brief(decide(attemptOf(1, overrides))), expected);
});

Deno.test("decideIntent() rejects a UUID that the updater knows with different content", () => {
  const updater = updaterStateOf(viewOf(attemptOf(1), "failed"));
  assertEquals(brief(decide(attemptOf(1, { targetVersion: "3.0.0" }), { updater })), "reject UuidReused policy");
});

Deno.test("decideIntent() never resends an attempt that the updater knows, in any phase", () => {
  const phases = ["preparing", "activating", "committed", "rolling-back", "failed", "rollback-failed"] as const;
  for (const phase of phases) {
    assertEquals(brief(decide(attemptOf(1), { updater: updaterStateOf(viewOf(attemptOf(1), phase)) })), "known");
  }
});

Deno.test("decideIntent() never resends an attempt whose final status is in NATS", () => {
  for (const phase of ["complete", "failed", "rollback-failed"] as const) {
    assertEquals(brief(decide(attemptOf(1), { published: statusOf(attemptOf(1), phase) })), "answered");
  }
  const document = { ...attemptOf(1), attemptId: "x" };
  const published = { ...statusOf(attemptOf(1), "failed"), attemptId: undefined, attemptDigest: undefined };
  const { attemptId: _id, attemptDigest: _digest, ...rest } = published;
  assertEquals(brief(decide(document, { published: { ...rest, rejectedRevision: 5 } })), "answered");
  assertEquals(brief(decide(document, { published: { ...rest, rejectedRevision: 4 } })), "reject InvalidUuid policy");
});

Deno.test("decideIntent() resends a preparing attempt that never reached the updater", () => {
  assertEquals(brief(decide(attemptOf(1), { published: statusOf(attemptOf(1), "preparing") })), "forward");
});

Deno.test("decideIntent() does not resend an accepted attempt to an updater without a journal", () => {
  for (const phase of ["stopping", "starting", "rolling-back"] as const) {
    const published = statusOf(attemptOf(1), phase);
    assertEquals(brief(decide(attemptOf(1), { published })), "reject TransactionLost internal");
    assertEquals(brief(decide(attemptOf(3), { published })), "forward");
    const updater = updaterStateOf(viewOf(OTHER, "committed"));
    assertEquals(brief(decide(attemptOf(1), { published, updater })), "forward");
    const other = viewOf(OTHER, "failed");
    const repaired = updaterStateOf({ ...other, status: { ...other.status, reason: JOURNAL_CORRUPT } });
    assertEquals(brief(decide(attemptOf(1), { published, updater: repaired })), "reject TransactionLost internal");
  }
});

Deno.test("decideIntent() defers everything while the updater is down, busy or quarantined", () => {
  const wrong = attemptOf(1, { deviceId: "device-2" });
  for (const document of [attemptOf(1), wrong, "nonsense"]) {
    assertEquals(brief(decide(document, { updater: null })), "defer UpdaterUnavailable");
    for (const phase of ["preparing", "activating", "rolling-back"] as const) {
      assertEquals(brief(decide(document, { updater: updaterStateOf(viewOf(OTHER, phase)) })), "defer UpdaterBusy");
    }
    assertEquals(brief(decide(document, { updater: updaterStateOf(null, { busy: true }) })), "defer UpdaterBusy");
    const updater = updaterStateOf(viewOf(OTHER, "rollback-failed"));
    assertEquals(brief(decide(document, { updater })), "defer UpdaterQuarantined");
    const held = updaterStateOf(null, { hold: { reason: "disk", until: STARTED_AT } });
    assertEquals(brief(decide(document, { updater: held })), "defer OnHold");
  }
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`decideIntent() checks a clock that is ${extra} ms from counting as set`, () => {
    const earliest = decide(attemptOf(1), { nowMs: CLOCK_EARLIEST_MS + extra });
    assertEquals(brief(earliest), extra < 0 ? "defer ClockInsane" : "forward");
  });

  Deno.test(`decideIntent() checks free space with ${extra} bytes to spare`, () => {
    const decision = decide(attemptOf(1), { freeBytes: 1_000 + INSTALL_RESERVE_BYTES + extra });
    assertEquals(brief(decision), extra < 0 ? "defer DiskLow" : "forward");
  });
}

Deno.test("decideIntent() keeps the deferral's text stable, so that it is logged once", () => {
  const changing: Partial<IntentFacts>[][] = [
    [{ nowMs: 1_000 }, { nowMs: 2_000 }],
    [{ freeBytes: 4_096 }, { freeBytes: 8_192 }],
  ];
  for (const [before = {}, after = {}] of changing) {
    const decision = decide(attemptOf(1), before);
    assertEquals(decision.kind, "defer");
    assertEquals(decide(attemptOf(1), after), decision);
  }
});

function intentOf(digit: number): ValidAgentIntent {
  const intent = readIntent(bytesOf(attemptOf(digit)), 1);
  if (intent.kind !== "attempt") throw new Error(intent.error);
  return intent;
}

const INTENT = intentOf(1);

function refused(code: UpdaterErrorCode, retryable: boolean): string {
  const error = { code, message: "no", failureClass: "policy", retryable } as const;
  const outcome = judgeResponse(INTENT, { ok: false, error });
  return outcome.kind === "defer" ? `deferred ${outcome.reason}` : outcome.kind;
}

Deno.test("judgeResponse() recognizes the attempt in the updater's transaction", () => {
  for (const phase of ["committed", "failed", "rollback-failed"] as const) {
    const state = updaterStateOf(viewOf(attemptOf(1), phase));
    assertEquals(judgeResponse(INTENT, { ok: true, state }).kind, "accepted");
  }
});

Deno.test("judgeResponse() recognizes an attempt that ran earlier", () => {
  const state = updaterStateOf(viewOf(attemptOf(2), "committed"));
  const outcome = { attemptId: uuidOf(1), attemptDigest: INTENT.digest, phase: "failed", at: STARTED_AT } as const;
  assertEquals(judgeResponse(INTENT, { ok: true, state, outcome }), { kind: "replayed", outcome });
});

Deno.test("judgeResponse() settles nothing on an answer for another attempt", () => {
  const outcome = { attemptId: uuidOf(1), attemptDigest: "f".repeat(64), phase: "failed", at: STARTED_AT } as const;
  for (const state of [updaterStateOf(), updaterStateOf(viewOf(attemptOf(2), "committed"))]) {
    assertEquals(judgeResponse(INTENT, { ok: true, state }).kind, "defer");
    assertEquals(judgeResponse(INTENT, { ok: true, state, outcome }).kind, "defer");
  }
});

Deno.test("judgeResponse() lets the updater say whether a refusal is final, whatever its code", () => {
  for (const code of UPDATER_ERROR_CODES) {
    assertEquals(refused(code, false), "reject");
    const reason =
      { E_BUSY: "UpdaterBusy", E_QUARANTINED: "UpdaterQuarantined", E_ON_HOLD: "OnHold" }[code as string] ??
        "UpdaterRefused";
    assertEquals(refused(code, true), `deferred ${reason}`);
  }
});
