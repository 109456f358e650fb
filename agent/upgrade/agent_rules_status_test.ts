import { assertEquals, assertThrows } from "@std/assert";
import {
  type AgentUpgradeStatus,
  agentUpgradeStatus,
  isTerminalPhase,
  UPGRADE_PHASES,
} from "../../contracts/releases/agent_upgrade.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";
import { type DurablePhase, UPDATER_ERROR_CODES } from "../../contracts/updater/updater_protocol.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { attemptOf, DEVICE_ID, STARTED_AT, statusOf, uuidOf, viewOf } from "../../testing/samples/agent_samples.ts";
import { LAST_DRAIN_MAX_BYTES } from "../lifecycle/drain.ts";
import {
  decideMirror,
  identityOf,
  LAST_DRAIN_SCHEMA,
  lastDrain,
  type MirrorFacts,
  preparingStatus,
  readIntent,
  rejectedStatus,
  rejectionOfRefusal,
  replayedStatus,
  stoppingStatus,
} from "./agent_rules.ts";

const AUTHOR = { deviceId: DEVICE_ID, bootId: "boot-1", nowMs: Date.parse(STARTED_AT) };
const REJECTION = { reason: "WrongDevice", failureClass: "policy", error: "deviceId: no" } as const;

/** Round-trips a status through its decoder, which throws if it breaks the contract. */
function onTheWire(status: AgentUpgradeStatus): AgentUpgradeStatus {
  const read = agentUpgradeStatus(JSON.parse(canonicalJson(status)), "");
  assertEquals(read, status);
  return read;
}

function validIntent(digit: number) {
  const intent = readIntent(bytesOf(attemptOf(digit, { releaseIdentity: "b".repeat(64) })), 3);
  if (intent.kind !== "attempt") throw new Error(intent.error);
  return intent;
}

Deno.test("preparingStatus() names the attempt and its target", () => {
  const intent = validIntent(1);
  const status = onTheWire(preparingStatus(intent, AUTHOR));
  assertEquals([status.phase, status.attemptId, status.attemptDigest], ["preparing", uuidOf(1), intent.digest]);
  assertEquals([status.targetVersion, status.artifactSha256], ["2.0.0", "a".repeat(64)]);
  assertEquals(status.releaseIdentity, "b".repeat(64));
  assertEquals(status.transitions, [{ phase: "preparing", at: STARTED_AT }]);
});

Deno.test("rejectedStatus() carries the UUID where there is one, the revision otherwise", () => {
  const withUuid = onTheWire(rejectedStatus(validIntent(1), REJECTION, AUTHOR));
  assertEquals([withUuid.phase, withUuid.reason, withUuid.failureClass], ["failed", "WrongDevice", "policy"]);
  assertEquals([withUuid.attemptId, withUuid.rejectedRevision], [uuidOf(1), undefined]);
  const broken = readIntent(bytesOf({ attemptId: "x" }), 7);
  const withoutUuid = onTheWire(rejectedStatus(broken, REJECTION, AUTHOR));
  assertEquals([withoutUuid.attemptId, withoutUuid.rejectedRevision], [undefined, 7]);
  assertEquals(identityOf(withoutUuid), broken.identity);
  assertEquals(onTheWire(rejectedStatus(readIntent(new Uint8Array([1]), 8), REJECTION, AUTHOR)).rejectedRevision, 8);
});

Deno.test("rejectedStatus() truncates an error at its limit", () => {
  for (const extra of [-1, 0, 1]) {
    const error = "x".repeat(DETAIL_MAX_CHARS + extra);
    const status = onTheWire(rejectedStatus(validIntent(1), { ...REJECTION, error }, AUTHOR));
    assertEquals(status.error?.length, Math.min(error.length, DETAIL_MAX_CHARS));
  }
});

Deno.test("replayedStatus() returns the outcome that the updater remembers", () => {
  const intent = validIntent(1);
  const outcome = { attemptId: uuidOf(1), attemptDigest: intent.digest, phase: "failed", at: STARTED_AT } as const;
  const status = onTheWire(replayedStatus(intent, { ...outcome, reason: "NeverReady" }, AUTHOR));
  assertEquals([status.phase, status.reason, identityOf(status)], ["failed", "NeverReady", intent.identity]);
});

Deno.test("rejectionOfRefusal() has a reason for every code", () => {
  for (const code of UPDATER_ERROR_CODES) {
    const refusal = { code, message: "no", failureClass: "policy", retryable: false } as const;
    onTheWire(rejectedStatus(validIntent(1), rejectionOfRefusal(refusal), AUTHOR));
  }
});

Deno.test("stoppingStatus() keeps the updater's status and adds who is stopping the agent", () => {
  const before = statusOf(attemptOf(1), "starting", { detail: "x" });
  const status = onTheWire(stoppingStatus(before, AUTHOR.nowMs + 1));
  assertEquals(status, { ...before, phase: "stopping", reason: "Updater", updatedAt: "2026-06-01T12:00:00.001Z" });
});

const SAMPLE = { schema: LAST_DRAIN_SCHEMA, attemptId: uuidOf(1), drainMs: 12, at: STARTED_AT };

Deno.test("lastDrain accepts its own schema and rejects a newer one", () => {
  assertEquals(lastDrain(SAMPLE, ""), SAMPLE);
  assertThrows(() => lastDrain({ ...SAMPLE, schema: LAST_DRAIN_SCHEMA + 1 }, ""), FleetError, "schema: ");
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`lastDrain applies its size limit to ${LAST_DRAIN_MAX_BYTES + extra} bytes`, () => {
    const text = JSON.stringify(SAMPLE).padEnd(LAST_DRAIN_MAX_BYTES + extra, " ");
    const read = () => decodeBytes(lastDrain, new TextEncoder().encode(text), LAST_DRAIN_MAX_BYTES);
    if (extra <= 0) assertEquals(read(), SAMPLE);
    else assertThrows(read, FleetError, `at most ${LAST_DRAIN_MAX_BYTES}`);
  });
}

const OURS = attemptOf(1);
const THEIRS = attemptOf(2);
const LATER = "2026-06-01T12:00:00.001Z";
const EARLIER = "2026-06-01T11:59:59.999Z";
const ACTIVE: readonly DurablePhase[] = ["preparing", "activating", "rolling-back"];
const ENDED: readonly DurablePhase[] = ["committed", "failed", "rollback-failed"];

function decide(facts: Partial<MirrorFacts>): string {
  const decision = decideMirror({
    deviceId: DEVICE_ID,
    transaction: null,
    published: null,
    intent: null,
    forwarding: null,
    lastDrain: null,
    nowMs: Date.parse(LATER),
    ...facts,
  });
  return decision.kind === "nothing" ? decision.why : decision.kind;
}

Deno.test("decideMirror() writes every phase of a transaction, complete included, once", () => {
  for (const phase of [...ACTIVE, ...ENDED]) {
    const transaction = viewOf(OURS, phase);
    assertEquals(decide({ transaction }), "write");
    assertEquals(decide({ transaction, published: transaction.status }), "same");
    const older = statusOf(OURS, "preparing", { detail: "older" });
    assertEquals(decide({ transaction, published: older }), "write");
  }
});

Deno.test("decideMirror() does nothing where there has been no transaction", () => {
  assertEquals(decide({}), "no-transaction");
  assertEquals(decide({ published: statusOf(OURS, "failed") }), "no-transaction");
});

Deno.test("decideMirror() reports another device's transaction without mirroring it", () => {
  assertEquals(decide({ transaction: viewOf(attemptOf(1, { deviceId: "device-2" }), "committed") }), "foreign");
});

Deno.test("decideMirror() adds the drain time only for the same attempt, and keeps an existing one", () => {
  const lastDrain = { schema: 1, attemptId: uuidOf(1), drainMs: 1_234, at: STARTED_AT };
  const facts = { deviceId: DEVICE_ID, published: null, intent: null, forwarding: null, lastDrain, nowMs: 0 };
  const drained = (transaction: ReturnType<typeof viewOf>) => {
    const decision = decideMirror({ ...facts, transaction });
    return decision.kind === "write" ? decision.status.drainMs : decision.kind;
  };
  assertEquals(drained(viewOf(OURS, "activating")), 1_234);
  assertEquals(drained(viewOf(THEIRS, "activating")), undefined);
  assertEquals(drained(viewOf(OURS, "activating", { drainMs: 9 })), 9);
});

Deno.test("decideMirror() always prefers an active transaction", () => {
  for (const phase of ACTIVE) {
    for (const published of UPGRADE_PHASES.map((other) => statusOf(THEIRS, other, { startedAt: LATER }))) {
      const intent = identityOf(published);
      assertEquals(decide({ transaction: viewOf(OURS, phase), published, intent, forwarding: intent }), "write");
    }
  }
});

Deno.test("decideMirror() prefers an intended or pending attempt to a finished transaction", () => {
  for (const phase of ENDED) {
    const transaction = viewOf(OURS, phase);
    for (const published of UPGRADE_PHASES.map((other) => statusOf(THEIRS, other, { startedAt: EARLIER }))) {
      assertEquals(decide({ transaction, published, intent: identityOf(published) }), "newer");
      assertEquals(decide({ transaction, published, forwarding: identityOf(published) }), "newer");
      const ours = identityOf(transaction.status);
      const later = { ...published, startedAt: LATER };
      assertEquals(decide({ transaction, published: later, intent: ours }), "write");
    }
  }
});

Deno.test("decideMirror() treats the same UUID with different content as another attempt", () => {
  const reused = attemptOf(1, { targetVersion: "3.0.0" });
  const published = statusOf(reused, "failed");
  const transaction = viewOf(OURS, "committed");
  assertEquals(decide({ transaction, published, intent: identityOf(published) }), "newer");
  assertEquals(decide({ transaction, published, intent: identityOf(transaction.status) }), "write");
});

Deno.test("decideMirror() keeps a rejection by revision only while that intent is current", () => {
  const { attemptId: _id, attemptDigest: _digest, ...rest } = statusOf(THEIRS, "failed", { startedAt: EARLIER });
  const published = { ...rest, rejectedRevision: 8 };
  const transaction = viewOf(OURS, "committed");
  assertEquals(decide({ transaction, published, intent: identityOf({ rejectedRevision: 8 }) }), "newer");
  assertEquals(decide({ transaction, published, intent: identityOf({ rejectedRevision: 9 }) }), "write");
});

Deno.test("decideMirror() prefers the later of two unwanted attempts, unless it never finished", () => {
  for (const phase of ENDED) {
    const transaction = viewOf(OURS, phase);
    for (const other of UPGRADE_PHASES) {
      const at = (startedAt: string) => decide({ transaction, published: statusOf(THEIRS, other, { startedAt }) });
      assertEquals(at(LATER), isTerminalPhase(other) ? "newer" : "write");
      assertEquals(at(STARTED_AT), "write");
      assertEquals(at(EARLIER), "write");
    }
  }
});

Deno.test("decideMirror() converges: the next poll writes nothing", () => {
  for (const phase of [...ACTIVE, ...ENDED]) {
    for (const other of UPGRADE_PHASES) {
      const facts = {
        deviceId: DEVICE_ID,
        transaction: viewOf(OURS, phase),
        published: statusOf(THEIRS, other),
        intent: null,
        forwarding: null,
        lastDrain: { schema: 1, attemptId: uuidOf(1), drainMs: 5, at: STARTED_AT },
        nowMs: Date.parse(LATER),
      };
      const first = decideMirror(facts);
      if (first.kind === "write") assertEquals(decide({ ...facts, published: first.status }), "same");
    }
  }
});

Deno.test("decideMirror() ends a leftover without a transaction, and keeps a wanted or finished status", () => {
  for (const phase of UPGRADE_PHASES) {
    const published = statusOf(THEIRS, phase);
    const facts = { published, transaction: null };
    assertEquals(decide({ ...facts, intent: identityOf(published) }), "no-transaction");
    assertEquals(decide({ ...facts, forwarding: identityOf(published) }), "no-transaction");
    assertEquals(decide(facts), isTerminalPhase(phase) ? "no-transaction" : "write");
  }
});

Deno.test("decideMirror() marks a leftover withdrawn if it was only announced, and lost otherwise", () => {
  const end = (phase: "preparing" | "starting") => {
    const facts = { deviceId: DEVICE_ID, transaction: null, intent: null, forwarding: null, lastDrain: null };
    const decision = decideMirror({ ...facts, published: statusOf(THEIRS, phase), nowMs: Date.parse(LATER) });
    if (decision.kind !== "write") throw new Error(decision.kind);
    assertEquals(decision.status.transitions.at(-1)?.phase, "failed");
    return [decision.status.attemptId, decision.status.phase, decision.status.reason, decision.status.failureClass];
  };
  assertEquals(end("preparing"), [uuidOf(2), "failed", "Withdrawn", "policy"]);
  assertEquals(end("starting"), [uuidOf(2), "failed", "TransactionLost", "internal"]);
});
