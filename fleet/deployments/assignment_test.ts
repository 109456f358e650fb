import { assertEquals } from "@std/assert";
import { VALUES_ENTRY_SCHEMA, valuesDigest } from "../../contracts/containers/secrets.ts";
import type { DeviceEntry, StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { deployment, deviceWith } from "../../testing/samples/operator_samples.ts";
import { instantAfter, openRecord } from "../../testing/samples/rollout_samples.ts";
import { newCohort } from "../rollout/places.ts";
import { SecretCatalog } from "../secrets/catalog.ts";
import { assignEntry } from "./assignment.ts";
import { entryContent, workloadEntry } from "./entries.ts";
import { recover } from "./recovery.ts";
import type { Report } from "./reports.ts";
import { stableVersionOf, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

const workload = (tag: string) => ({ podmanV0: { containers: [{ name: "app", image: `app:${tag}` }] } });
const RESOURCE = deployment({ name: "web", ...workload("new") });
const GENERATIONS = { old: 1, stable: 2, new: 3, gone: 9 };
type Tag = keyof typeof GENERATIONS;

const WAITING = openRecord({ cohorts: [newCohort("x86_64")] });
const ADMITTED = openRecord({ cohorts: [{ ...newCohort("x86_64"), offered: ["d"] }] });
const TAKEN = openRecord({ cohorts: [{ ...newCohort("x86_64"), started: ["d"] }] });

function entry(tag: Tag, changes: Partial<StagedEntry> = {}): DeviceEntry {
  const document = workloadEntry(RESOURCE, workload(tag), GENERATIONS[tag]);
  return { ...entryContent({ ...document, ...changes }), receivedAtMs: 5_000 };
}

function report(tag: Tag, changes: Partial<Report> = {}): Report {
  const { generation, version } = entry(tag);
  return { generation, version, phase: "ready", receivedAtMs: 6_000, ...changes };
}

function device(liveness: "Online" | "Stale") {
  const status = { agentVersion: "1.0.0", arch: "x86_64" as const, quarantined: false, failedIdentities: [] };
  return deviceWith("d", { ...status, liveness, livenessSince: new Date(1_000).toISOString() });
}

function assigned(record: RolloutRecord, changes: Partial<WorkloadView>, resource: FleetDeployment = RESOURCE) {
  const stable = (["stable", "old"] as const).map((tag) => stableVersionOf(entry(tag).document));
  const staged: StagedDeployment = { resource, workloadGeneration: 3, stable, records: { version: record } };
  const nothing = { entry: undefined, report: undefined, source: undefined, isOnHold: false, isUncounted: false };
  const view = { ...nothing, device: device("Online"), heartbeatAtMs: 500, ...changes };
  return assignEntry(staged, recover(staged, view));
}

const imageFor = (...given: Parameters<typeof assigned>) => assigned(...given).put?.podmanV0.containers[0]?.image;
const running = (tag: Tag) => ({ entry: entry(tag), report: report(tag) });

Deno.test("a device gets the present workload on its turn, and until then moves only forward to the stable one", () => {
  assertEquals(imageFor(ADMITTED, running("stable")), "app:new");
  assertEquals(imageFor(WAITING, {}), "app:stable");
  assertEquals(imageFor(WAITING, running("old")), "app:stable");
  assertEquals(imageFor(WAITING, running("gone")), "app:gone");
  assertEquals(imageFor(WAITING, running("new")), "app:new");
});

Deno.test("a device on hold gets nothing, and in a pause only a device without a workload gets the stable one", () => {
  const paused = { ...RESOURCE, spec: { ...RESOURCE.spec, paused: true } };
  assertEquals(assigned(ADMITTED, { ...running("old"), isOnHold: true }), {});
  assertEquals([imageFor(ADMITTED, running("old"), paused), imageFor(ADMITTED, {}, paused)], ["app:old", "app:stable"]);
});

Deno.test("an entry is taken back from a device that lost its place, unless the device may have read it", () => {
  const unanswered = { device: device("Stale"), entry: entry("new"), report: report("stable") };
  assertEquals(imageFor(WAITING, unanswered), "app:stable");
  assertEquals(assigned(WAITING, { ...unanswered, heartbeatAtMs: 5_500 }), {});
  assertEquals(imageFor(WAITING, { ...unanswered, heartbeatAtMs: undefined }), "app:stable");
  assertEquals(assigned(ADMITTED, unanswered), {});
});

Deno.test("a retry is the latest change only on a device that has failed", () => {
  const retried = { ...RESOURCE, spec: { ...RESOURCE.spec, revision: 2 } };
  const after = (changes: Partial<Report>) => {
    const { put } = assigned(
      TAKEN,
      { entry: entry("new", { suspect: "values" }), report: report("new", changes) },
      retried,
    );
    return [put?.generation, put?.suspect, put?.changedAtMs];
  };
  assertEquals([after({}), after({ phase: "progressing" })], [[4, "values", 5_000], [4, "values", 5_000]]);
  assertEquals(after({ phase: "failed", reason: "ContainerRestarts" }), [4, "device", undefined]);
});

Deno.test("an offline device without a report gets no unproven workload if it may have taken its entry", () => {
  const unreported = { device: device("Stale"), entry: { ...entry("stable"), receivedAtMs: 100 } };
  assertEquals(assigned(ADMITTED, unreported), {});
  assertEquals(imageFor(ADMITTED, { ...unreported, heartbeatAtMs: 50 }), "app:new");
});

Deno.test("a new workload is the suspect on a device that is well, and a failing device keeps an unstable suspect", () => {
  const blame = (tag: Tag, changes: Partial<Report>) => {
    const { put } = assigned(ADMITTED, { entry: entry(tag), report: report(tag, changes) });
    return put?.suspect ?? "version";
  };
  const crashing = { phase: "failed", reason: "ContainerRestarts" } as const;
  assertEquals(blame("stable", {}), "version");
  assertEquals([blame("stable", crashing), blame("gone", crashing)], ["device", "version"]);
});

Deno.test("an offline device gets an unstable workload only if the new entry still names the values that it runs", () => {
  const reading = (tag: Tag, ...labels: string[]) => {
    const deviceEnv = Object.fromEntries(
      labels.map((label) => [label.toUpperCase(), { from: "label" as const, label }]),
    );
    return { podmanV0: { containers: [{ name: "app", image: `app:${tag}`, deviceEnv }] } };
  };
  const values = { labels: { a: "1" } };
  const stable = workloadEntry(RESOURCE, reading("stable", "a"), GENERATIONS.stable);
  const current = { ...entryContent({ ...stable, values }), receivedAtMs: 5_000 };
  const imageWith = (labels: string[], entry: DeviceEntry | undefined) => {
    const resource = deployment({ name: "web", ...reading("new", ...labels) });
    const staged = {
      resource,
      workloadGeneration: 3,
      stable: [stableVersionOf(stable)],
      records: { version: ADMITTED },
    };
    const view = recover(staged, {
      device: device("Stale"),
      entry,
      report: report("stable", { version: stable.version ?? "", values: current.values ?? "" }),
      source: { id: "d", groups: [], labels: { a: "2", b: "x" }, status: undefined, catalog: new SecretCatalog() },
      isOnHold: false,
      isUncounted: entry === undefined,
      heartbeatAtMs: 500,
    });
    return assignEntry(staged, view).put?.podmanV0.containers[0]?.image;
  };
  assertEquals(imageWith(["a"], current), "app:new");
  assertEquals(imageWith(["a", "b"], current), "app:stable");
  // After a restore, no entry says which values those are.
  assertEquals(imageWith(["a"], undefined), undefined);
});

Deno.test("a device remembers having run a workload well only if that workload is stable", () => {
  const remembered = (tag: Tag) => assigned(ADMITTED, running(tag)).put?.ranWell;
  assertEquals([remembered("stable"), remembered("gone")], [[entry("stable").version], undefined]);
});

/** The version of a group's secret that a device gets, if it has "v1" and "v2" is being rolled out. */
function secretFor(record: Partial<RolloutRecord>, liveness: "Online" | "Stale", paused = false) {
  const podmanV0 = { containers: [{ name: "app", image: "app:1", secrets: [{ name: "db", env: "DB" }] }] };
  const resource = deployment({ name: "web", podmanV0, paused });
  const document = workloadEntry(resource, resource.spec, 1);
  const current = { ...entryContent({ ...document, values: { secrets: { db: "v1" } } }), receivedAtMs: 5_000 };
  const change = { type: "secret", name: "db", group: "edge" } as const;
  const round = { id: 7, since: 7, revision: 1, change, versions: ["v2"], earlier: ["v1"] };
  const records = { version: openRecord({ phase: "Succeeded" }), values: { ...ADMITTED, round, ...record } };
  const versions = ["v2", "v1"].map((version) => ({ version, setAt: instantAfter(0) }));
  const catalog = new SecretCatalog([{ ...change, versions }]);
  const status = { agentVersion: "1.0.0", workloads: { schema: VALUES_ENTRY_SCHEMA, enabled: true } };
  const staged = { resource, workloadGeneration: 1, stable: [stableVersionOf(document)], records };
  const { put } = assignEntry(staged, {
    device: device(liveness),
    entry: current,
    report: report("old", { version: current.version, values: current.values ?? "" }),
    source: { id: "d", groups: ["edge"], labels: {}, status, catalog },
    isOnHold: false,
    isUncounted: false,
    heartbeatAtMs: 500,
  });
  return put?.values?.secrets?.db;
}

Deno.test("on its turn only an online device gets a new secret, because nothing would withdraw it from an offline one", () => {
  assertEquals([secretFor({}, "Online"), secretFor({}, "Stale")], ["v2", "v1"]);
});

Deno.test("a stable secret reaches an offline device too, unless the deployment is paused", () => {
  const stable: Partial<RolloutRecord> = { phase: "Observing", cohorts: [] };
  assertEquals([secretFor(stable, "Stale"), secretFor(stable, "Stale", true)], ["v2", "v1"]);
});

Deno.test("a lost entry is written again only if the device reports the present workload", () => {
  const { put } = assigned(WAITING, { report: report("new"), isUncounted: true });
  assertEquals([put?.version, put?.generation], [entry("new").version, GENERATIONS.new]);
  // These reports may be the backup's, although the device has sent a heartbeat.
  for (const tag of ["old", "stable"] as const) {
    assertEquals(assigned(WAITING, { report: report(tag), isUncounted: true }), {});
    assertEquals(imageFor(ADMITTED, { report: report(tag), isUncounted: true }), "app:new");
  }
});

Deno.test("a device that has not been heard since a restore gets nothing, even on its turn", () => {
  assertEquals(assigned(ADMITTED, { report: report("stable"), isUncounted: true, heartbeatAtMs: undefined }), {});
});

Deno.test("a device whose workload is unknown keeps it until its turn, and then gets a generation that is new to it", () => {
  const unknown = { report: report("gone", { generation: 3 }), isUncounted: true };
  assertEquals(assigned(WAITING, unknown), {});
  assertEquals(assigned(ADMITTED, unknown).put?.generation, 4);
  assertEquals(assigned(WAITING, { report: report("old"), isUncounted: true, heartbeatAtMs: undefined }), {});
});

Deno.test("after a restore, a broken device keeps a held secret that it has already, and otherwise gets the stable one", () => {
  const podmanV0 = { containers: [{ name: "app", image: "app:new", secrets: [{ name: "db", env: "DB" }] }] };
  const change = { type: "secret", name: "db", group: "edge" } as const;
  const round = { id: 7, since: 7, revision: 1, change, versions: ["v2"], earlier: ["v1"] };
  const hold = { id: "h", reason: "BrakeApplied", message: "failed", since: instantAfter(0) } as const;
  const records = { version: ADMITTED, values: { ...WAITING, round, hold } };
  const staged = { resource: deployment({ name: "web", podmanV0 }), workloadGeneration: 3, stable: [], records };
  const versions = ["v2", "v1"].map((version) => ({ version, setAt: instantAfter(0) }));
  const catalog = new SecretCatalog([{ ...change, versions }]);
  const status = { agentVersion: "1.0.0", workloads: { schema: VALUES_ENTRY_SCHEMA, enabled: true } };
  const secretAfter = (db: string) => {
    const values = valuesDigest({ secrets: { db } }) ?? "";
    const view = recover(staged, {
      device: device("Online"),
      entry: undefined,
      report: report("gone", { phase: "failed", reason: "ContainerFailed", values }),
      source: { id: "d", groups: ["edge"], labels: {}, status, catalog },
      isOnHold: false,
      isUncounted: true,
      heartbeatAtMs: 500,
    });
    return assignEntry(staged, view).put?.values?.secrets?.db;
  };
  assertEquals([secretAfter("v2"), secretAfter("v0")], ["v2", "v1"]);
});
