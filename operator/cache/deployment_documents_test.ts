import { assert, assertEquals } from "@std/assert";
import { DOCUMENT_PROBLEM_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { Interner } from "../runtime/documents.ts";
import { DEPLOYMENT_ERROR_KEPT_MAX_CHARS, readEntry, readGeneration, readReport } from "./deployment_documents.ts";

const UID = "5d0c2b0e-6c2e-4a39-8f51-0d3a4b6f7a21";
const ENTRY = {
  schema: 1,
  deploymentId: UID,
  name: "web",
  generation: 3,
  podmanV0: { containers: [{ name: "app", image: "localhost/app:1" }] },
};
const REPORT = {
  schema: 1,
  deviceId: "d1",
  deploymentId: UID,
  name: "web",
  generation: 3,
  phase: "failed",
  reason: "ImageUnavailable",
  error: "app: no image",
  containers: [],
  since: "2026-06-01T00:00:00.000Z",
  updatedAt: "2026-06-01T00:00:00.000Z",
};

function entry(document: unknown, revision = 7): BusEntry {
  const text = typeof document === "string" ? document : JSON.stringify(document);
  return { key: `d1.${UID}`, value: new TextEncoder().encode(text), revision, receivedAtMs: 1_000, deleted: false };
}

Deno.test("an entry is identified by its workload and revision", () => {
  const interner = new Interner();
  const { cached, problem } = readEntry(entry(ENTRY), UID, interner);
  assertEquals([cached.name, cached.content?.generation, cached.revision, problem], ["web", 3, 7, undefined]);
  const same = readEntry(entry(ENTRY, 8), UID, interner).cached;
  assertEquals([same.content === cached.content, same.revision], [true, 8]);
  const identityOf = (changes: object) =>
    readEntry(entry({ ...ENTRY, ...changes }), UID, interner).cached.content?.identity;
  assertEquals(identityOf({ generation: 4, rollBack: false, ranWell: ["abc"], revision: 1 }), cached.content?.identity);
  assert(identityOf({ revision: 2 }) !== cached.content?.identity);
  assertEquals(identityOf({ podmanV0: {} }), undefined);
});

Deno.test("an unreadable entry is cached with its problem, which is reported each time", () => {
  const interner = new Interner();
  for (const document of ["{", { ...ENTRY, deploymentId: "another" }, { ...ENTRY, name: "A B" }]) {
    for (let time = 0; time < 2; time++) {
      const { cached, problem } = readEntry(entry(document), UID, interner);
      assertEquals([cached.name, cached.content], [null, undefined]);
      assert(problem !== undefined && problem.length <= DOCUMENT_PROBLEM_MAX_CHARS);
    }
  }
  const elsewhere = readEntry(entry(ENTRY), "5d0c2b0e-6c2e-4a39-8f51-0d3a4b6f7a22", interner);
  assertEquals(elsewhere.problem, "deploymentId: is not the one of the key");
});

Deno.test("an unreadable generation counts no entries", () => {
  const right = { schema: 1, generation: 5, entries: 2, updatedAt: "2026-06-01T00:00:00.000Z" };
  assertEquals(readGeneration(entry(right)), { cached: { revision: 7, value: { generation: 5, entries: 2 } } });
  const { cached, problem } = readGeneration(entry({ ...right, entries: -1 }));
  assertEquals([cached, problem?.split(":")[0]], [{ revision: 7, value: null }, "entries"]);
});

Deno.test("an unreadable report counts as pending", () => {
  const interner = new Interner();
  assertEquals(readReport(entry(REPORT), "d1", UID, interner).cached, {
    revision: 7,
    receivedAtMs: 1_000,
    reason: "ImageUnavailable",
    spell: Date.parse(REPORT.since),
    failedForMs: 0,
    phase: "failed",
    name: "web",
    generation: 3,
    error: "app: no image",
  });
  const { error: _error, ...silent } = REPORT;
  assertEquals(readReport(entry(silent), "d1", UID, interner).cached.error, "ImageUnavailable");
  assertEquals(readReport(entry({ ...REPORT, phase: "ready" }), "d1", UID, interner).cached.error, undefined);
  for (const document of ["[]", { ...REPORT, deviceId: "d2" }, { ...REPORT, phase: "fine" }]) {
    const { cached, problem } = readReport(entry(document), "d1", UID, interner);
    assertEquals(cached, { revision: 7, receivedAtMs: 1_000, phase: "pending" });
    assert(problem !== undefined);
  }
});

for (const length of [-1, 0, 1].map((more) => DEPLOYMENT_ERROR_KEPT_MAX_CHARS + more)) {
  Deno.test(`of an error of ${length} characters at most ${DEPLOYMENT_ERROR_KEPT_MAX_CHARS} are kept`, () => {
    const { cached } = readReport(entry({ ...REPORT, error: "x".repeat(length) }), "d1", UID, new Interner());
    assertEquals(cached.error?.length, Math.min(length, DEPLOYMENT_ERROR_KEPT_MAX_CHARS));
    assertEquals(cached.error?.endsWith("…"), length > DEPLOYMENT_ERROR_KEPT_MAX_CHARS);
  });
}
