import { assertEquals } from "@std/assert";
import { DESIRED_ENTRIES_MAX } from "../../contracts/core/limits.ts";
import type { PlacementSubject } from "../../contracts/resources/placement.ts";
import {
  type DeploymentFacts,
  type EntryFacts,
  firstGeneration,
  type GenerationFacts,
  nextGeneration,
  type PlacedDeployment,
  planEntries,
  type StoredDesiredState,
} from "./desired_plan.ts";

const EDGE: PlacementSubject = { groups: ["edge"], labels: { site: "lab" } };

function deployment(name: string, changes: Partial<PlacedDeployment> = {}): PlacedDeployment {
  return {
    uid: `uid-of-${name}`,
    name,
    spec: { allowedGroups: ["edge"], targetSelector: {} },
    creationTimestamp: "2026-06-01T00:00:00.000Z",
    ...changes,
  };
}

function facts(deployments: readonly PlacedDeployment[], deleted: readonly string[] = []): DeploymentFacts {
  return {
    deployments,
    named: (name) => deployments.find((one) => one.name === name),
    isDeleted: (name) => deleted.includes(name),
  };
}

function storedState(
  entries: Record<string, Partial<EntryFacts>>,
  generation: GenerationFacts | null = null,
): StoredDesiredState {
  return {
    entries: new Map(
      Object.entries(entries).map(([name, changes]) => [
        `uid-of-${name}`,
        { revision: 1, name, ...changes },
      ]),
    ),
    generation,
  };
}

/** Gives the device an entry at once if it has none that can be read, and another of the deployment `changed`. */
function planAtOnce(subject: PlacementSubject | null, all: DeploymentFacts, present: StoredDesiredState) {
  const put = { schema: 1, deploymentId: "", name: "", generation: 1, podmanV0: { containers: [] } };
  return planEntries(
    subject,
    all,
    present,
    ({ name, uid }) => name === "changed" || !present.entries.get(uid)?.name ? { put } : {},
  );
}

/** The plan as short text: `+name` over nothing, `~name@revision` over a revision, `-token@revision`. */
function planned(subject: PlacementSubject | null, all: DeploymentFacts, present: StoredDesiredState): string[] {
  const { puts, deletes } = planAtOnce(subject, all, present);
  return [
    ...puts.map(({ deployment: { name }, revision }) => revision === null ? `+${name}` : `~${name}@${revision}`),
    ...deletes.map(({ token, revision }) => `-${token}@${revision}`),
  ];
}

Deno.test("a device's plan covers new, changed and no longer matching deployments", () => {
  const elsewhere = deployment("elsewhere", { spec: { allowedGroups: ["core"], targetSelector: {} } });
  const all = facts([deployment("new"), deployment("same"), deployment("changed"), elsewhere]);
  assertEquals(planned(EDGE, all, storedState({ same: {}, changed: { revision: 7 }, elsewhere: { revision: 9 } })), [
    "+new",
    "~changed@7",
    "-uid-of-elsewhere@9",
  ]);
});

Deno.test("labels and matchExpressions decide as they do for every placed kind", () => {
  const inLab = deployment("lab", {
    spec: { allowedGroups: ["edge"], targetSelector: { matchLabels: { site: "lab" } } },
  });
  const inHall = deployment("hall", {
    spec: { allowedGroups: ["edge"], targetSelector: { matchLabels: { site: "hall" } } },
  });
  const closed = deployment("closed", { spec: { allowedGroups: ["edge"], targetSelector: { matchExpressions: [] } } });
  assertEquals(planned(EDGE, facts([inLab, inHall, closed]), storedState({ closed: {} })), [
    "+lab",
    "-uid-of-closed@1",
  ]);
});

Deno.test("an entry is removed only if its deployment was deleted or another took its name", () => {
  const present = storedState({ deleted: {}, reused: {}, lost: {}, unreadable: { name: null } });
  const all = facts([deployment("reused", { uid: "another" })], ["deleted"]);
  assertEquals(planned(EDGE, all, present), ["+reused", "-uid-of-deleted@1", "-uid-of-reused@1"]);
  assertEquals(planAtOnce(EDGE, all, present).unknown, 2);
  // A store that was lost looks as if there were no deployments.
  assertEquals(planned(EDGE, facts([]), storedState({ web: {}, db: {} })), []);
  assertEquals(planned({ groups: [], labels: {} }, facts([]), storedState({ web: {} })), []);
});

Deno.test("an unreadable entry is rewritten if it is wanted, and deleted if it is known not to be", () => {
  const core = deployment("core", { spec: { allowedGroups: ["core"], targetSelector: {} } });
  const present = storedState({ web: { name: null, revision: 4 }, core: { name: null } });
  assertEquals(planned(EDGE, facts([deployment("web"), core]), present), ["~web@4", "-uid-of-core@1"]);
});

Deno.test("a deleted device loses all its entries, including unknown ones", () => {
  assertEquals(planned(null, facts([deployment("web")]), storedState({ web: {}, unknown: { revision: 3 } })), [
    "-uid-of-web@1",
    "-uid-of-unknown@3",
  ]);
});

for (const count of [DESIRED_ENTRIES_MAX - 1, DESIRED_ENTRIES_MAX, DESIRED_ENTRIES_MAX + 1]) {
  Deno.test(`of ${count} deployments a device gets at most ${DESIRED_ENTRIES_MAX}, the oldest`, () => {
    const all = Array.from(
      { length: count },
      (_, index) => deployment(`d${index}`, { creationTimestamp: new Date((count - index) * 1_000).toISOString() }),
    );
    const plan = planAtOnce(EDGE, facts(all), storedState({}));
    assertEquals(plan.puts.length, Math.min(count, DESIRED_ENTRIES_MAX));
    assertEquals(plan.refused, Math.max(0, count - DESIRED_ENTRIES_MAX));
    assertEquals(plan.puts.some(({ deployment: { name } }) => name === "d0"), count <= DESIRED_ENTRIES_MAX);
    // Entries that stay because their deployment is unknown take their room.
    const full = planAtOnce(EDGE, facts(all), storedState({ unknown: {} }));
    assertEquals(full.puts.length, Math.min(count, DESIRED_ENTRIES_MAX - 1));
  });
}

function generation(revision: number, value: GenerationFacts["value"]): GenerationFacts {
  return { revision, value };
}

Deno.test("a generation is valid if it counts the entries and is newer than all of them", () => {
  const entries = { a: { revision: 3 }, b: { revision: 5 } };
  const right = generation(6, { generation: 100, entries: 2 });
  assertEquals(nextGeneration(storedState(entries, right), false, 50), null);
  assertEquals(nextGeneration(storedState(entries, right), true, 50), { generation: 101, entries: 2 });
  // Cut off before the generation: by the count, or by the revision alone where the count is the same.
  assertEquals(nextGeneration(storedState({ a: {} }, right), false, 50), { generation: 101, entries: 1 });
  assertEquals(nextGeneration(storedState({ ...entries, b: { revision: 7 } }, right), false, 50), {
    generation: 101,
    entries: 2,
  });
});

Deno.test("a device gets its first generation once it has work to do and all of it is known", () => {
  const all = facts([deployment("web")], ["deleted"]);
  const first = (present: StoredDesiredState, ...reports: [string, string?][]) => {
    const names = new Map(reports.map(([uid, name]) => [uid, name === undefined ? {} : { name }]));
    return firstGeneration(present, names, all, { deletes: [], withheld: [] });
  };
  assertEquals(first(storedState({})), "needless");
  assertEquals(first(storedState({ web: {} }), ["uid-of-web", "web"]), "due");
  // Out of its group, deleted, or replaced by another one of its name.
  assertEquals(first(storedState({}), ["uid-of-web", "web"]), "due");
  assertEquals(first(storedState({}), ["uid-of-deleted", "deleted"], ["old", "web"]), "due");
  // Nobody knows it, or it does not say what it is.
  assertEquals(first(storedState({ web: {} }), ["uid-of-web", "web"], ["lost", "lost"]), "unknown");
  assertEquals(first(storedState({}), ["uid-of-deleted", "deleted"], ["nameless"]), "unknown");
});

Deno.test("a device that loses its only entry before it has reported gets its first generation", () => {
  const all = facts([], ["web"]);
  const plan = planAtOnce(EDGE, all, storedState({ web: {} }));
  assertEquals(firstGeneration(storedState({}), new Map(), all, plan), "due");
});

Deno.test("a generation continues above the highest that devices have seen", () => {
  assertEquals(nextGeneration(storedState({}), false, 1_000.5), { generation: 1_000, entries: 0 });
  assertEquals(nextGeneration(storedState({}, generation(1, null)), false, 2_000), { generation: 2_000, entries: 0 });
  const ahead = generation(1, { generation: 5_000, entries: 3 });
  assertEquals(nextGeneration(storedState({}, ahead), false, 2_000), { generation: 5_001, entries: 0 });
  assertEquals(nextGeneration(storedState({}), false, 0), { generation: 1, entries: 0 });
});

Deno.test("a device gets no first generation until each of its deployments has an entry and a report", () => {
  const all = facts([deployment("web"), deployment("db")]);
  const outcomes = (present: StoredDesiredState) =>
    [[], ["web"], ["db"], ["db", "web"]].map((names) => {
      const reports = new Map(names.map((name) => [`uid-of-${name}`, { name }]));
      return firstGeneration(present, reports, all, planEntries(EDGE, all, present, () => ({})));
    });
  assertEquals(outcomes(storedState({ db: {} })), ["wait", "wait", "wait", "wait"]);
  assertEquals(outcomes(storedState({ db: {}, web: {} })), ["wait", "wait", "wait", "due"]);
});
