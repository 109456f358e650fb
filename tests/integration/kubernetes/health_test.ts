/**
 * How the operator's statuses look to Helm and Flux, and to the health checks for Argo CD.
 */
import { assertEquals } from "@std/assert";
import { parse } from "yaml";
import type { Condition, ResourceKind } from "../../../contracts/resources/resource.ts";
import type { HoldReason, RolloutStatus } from "../../../contracts/rollouts/rollout_record.ts";
import { type ConditionInput, CONDITIONS_OF_KIND, nextConditions } from "../../../fleet/resources/conditions.ts";
import { INITIAL_STATUSES } from "../../../fleet/stores/kubernetes/objects.ts";
import { type DeploymentStatusFacts, nextDeploymentStatus } from "../../../operator/deployments/deployment_status.ts";
import { nextReleaseStatus, type ReleaseStatusFacts } from "../../../operator/releases/release_status.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { sampleOf } from "../../../testing/samples/resource_corpus.ts";

const ROOT = `${import.meta.dirname}/../../..`;
const LUA = findProgram("lua", `${ROOT}/.tools/bin:${Deno.env.get("PATH") ?? ""}`);

interface Sample {
  readonly kind: ResourceKind;
  readonly spec: object;
  readonly status: { readonly observedGeneration?: number; readonly conditions?: readonly Condition[] };
}

/** What kstatus computes for a custom resource of generation 1. The tests with Helm check the real one. */
function kstatus({ status: { conditions = [], observedGeneration = 1 } }: Sample): string {
  if (observedGeneration !== 1) return "InProgress";
  const first = conditions.find(({ type, status }) => status === "True" && ["Reconciling", "Stalled"].includes(type));
  if (first !== undefined) return first.type === "Stalled" ? "Failed" : "InProgress";
  return conditions.some(({ type, status }) => type === "Ready" && status !== "True") ? "InProgress" : "Current";
}

const NONE = { current: 0, upgrading: 0, failed: 0, rolledBack: 0, quarantined: 0, lost: 0, ineligible: 0, pending: 0 };
const BASE = { nowMs: 0, generation: 1 };
const NO_WAIT = { waitForOffline: false };

function released(counts: Partial<typeof NONE>, facts: Partial<ReleaseStatusFacts> = {}, changes = {}): Sample {
  const { spec } = release({ name: "stable", ...changes });
  const targets = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const all = { ...BASE, spec, ties: 0, counts: { ...NONE, ...counts, targets }, ...facts };
  return { kind: "AgentRelease", spec, status: nextReleaseStatus(undefined, all) };
}

function held(reason: HoldReason, upgrading = 0): Sample {
  const rollout = { ...sampleOf("AgentRelease").status.rollout, hold: { id: "1", reason, message: "why" } };
  return released({ failed: 1, pending: 1, upgrading }, { rollout, due: 0 }, NO_WAIT);
}

const EXCUSING = deployment({ name: "web", waitForOffline: false }).spec;

/** The facts of a deployment whose rollout is in this state. */
function staged(changes: Partial<RolloutStatus>): Partial<DeploymentStatusFacts> {
  return { given: { rollout: { ...sampleOf("AgentRelease").status.rollout, hold: undefined, ...changes } } };
}

function deployed(ready: number, failed: number, pending: number, facts: Partial<DeploymentStatusFacts> = {}): Sample {
  const counts = { ready, failed, pending, targets: ready + failed + pending, waiting: 0, due: 0 };
  const all = { ...BASE, spec: deployment({ name: "web" }).spec, placing: false, counts, ...facts };
  return { kind: "FleetDeployment", spec: all.spec, status: nextDeploymentStatus(undefined, all) };
}

function stating(kind: ResourceKind, condition: Omit<ConditionInput, "message">, spec = {}): Sample {
  const conditions = nextConditions(undefined, [{ ...condition, message: "why" } as ConditionInput], 0, 1);
  return { kind, spec, status: { observedGeneration: 1, conditions } };
}

const MOUNTS_PODMAN = deployment({ name: "web" }).spec;
Object.assign(MOUNTS_PODMAN.podmanV0.containers[0] ?? {}, {
  volumes: [{ type: "bind", source: "/run/podman", target: "/podman" }],
});

const WAITS = "InProgress Progressing";
const FAILS = "Failed Degraded";
const PASSES = "Current Healthy";

const SAMPLES: readonly (readonly [name: string, sample: Sample, verdicts: string])[] = [
  ...Object.entries(INITIAL_STATUSES).map(([kind, status]) =>
    [`a new ${kind}`, { kind: kind as ResourceKind, spec: {}, status }, WAITS] as const
  ),
  ["a complete release", released({ current: 2 }), PASSES],
  ["a failure while others upgrade", released({ failed: 1, upgrading: 1 }), WAITS],
  ["a failure at the end", released({ failed: 1, current: 1 }), FAILS],
  ["the failure of an earlier spec", released({ failed: 1 }, { isPlacing: true }), WAITS],
  ["an ineligible target", released({ ineligible: 1, current: 1 }), FAILS],
  ["a target that waits for its updater", released({ ineligible: 1, current: 1 }, { awaitingUpdater: 1 }), WAITS],
  ["a lost target", released({ lost: 1, current: 1 }), WAITS],
  ["an excused lost target", released({ lost: 1, current: 1 }, {}, NO_WAIT), PASSES],
  ["a lost and an offline target", released({ lost: 1, current: 1, pending: 1 }, { due: 0 }, NO_WAIT), PASSES],
  ["only lost targets", released({ lost: 1 }, {}, NO_WAIT), WAITS],
  ["a tie", released({ current: 1 }, { ties: 1 }), WAITS],
  ["a paused release", released({ pending: 1 }, {}, { paused: true }), "InProgress Suspended"],
  ["an offline target", released({ current: 1, pending: 1 }, { due: 0 }), WAITS],
  ["an excused target", released({ current: 1, pending: 1 }, { due: 0 }, NO_WAIT), PASSES],
  ["an online target", released({ current: 1, pending: 2 }, { due: 1 }, NO_WAIT), WAITS],
  ["only excused targets", released({ pending: 1 }, { due: 0 }, NO_WAIT), WAITS],
  ["a failure beside an excused target", released({ failed: 1, pending: 1 }, { due: 0 }, NO_WAIT), FAILS],
  ...(["CanaryFailed", "CanaryRestarted", "BrakeApplied"] as const).map((why) => [why, held(why), FAILS] as const),
  ...(["CanaryIncapable", "CanaryWithdrawn", "CanarySilent", "CanaryDeferred", "NoCanaryOnline"] as const)
    .map((why) => [why, held(why), WAITS] as const),
  ["a brake that running upgrades may release", held("BrakeApplied", 1), WAITS],
  ["a ready deployment", deployed(2, 0, 0), PASSES],
  ["a pending deployment", deployed(1, 0, 1), WAITS],
  ["a deployment with an excused target", deployed(1, 0, 1, { spec: EXCUSING }), PASSES],
  ["a failing deployment", deployed(1, 1, 1, { spec: EXCUSING }), "InProgress Degraded"],
  ["a soaking deployment", deployed(2, 0, 0, staged({ soaking: 2 })), WAITS],
  [
    "a deployment whose canary has failed",
    deployed(0, 1, 1, staged({ hold: { id: "1", reason: "CanaryFailed", message: "why" } })),
    FAILS,
  ],
  ["a forbidden mount", deployed(0, 1, 0, { spec: MOUNTS_PODMAN }), FAILS],
  ["an active run", stating("TaskRun", { type: "Complete", status: "Unknown", reason: "Releasing" }), WAITS],
  ["a failed run", stating("TaskRun", { type: "Complete", status: "False", reason: "CanaryFailed" }), FAILS],
  ["a complete run", stating("TaskRun", { type: "Complete", status: "True", reason: "AllReleased" }), PASSES],
  [
    "a refused schedule",
    stating("TaskSchedule", { type: "Accepted", status: "False", reason: "InvalidSchedule" }),
    FAILS,
  ],
  [
    "a suspended schedule",
    stating("TaskSchedule", { type: "Accepted", status: "True", reason: "Accepted" }, { suspend: true }),
    "Current Suspended",
  ],
  ["a device in a tie", stating("Device", { type: "Conflict", status: "True", reason: "PriorityTie" }), PASSES],
];

Deno.test("kstatus waits for work in progress, and fails on states that need attention", () => {
  for (const [name, sample, verdicts] of SAMPLES) {
    assertEquals(kstatus(sample), verdicts.split(" ")[0], name);
    const known: readonly string[] = CONDITIONS_OF_KIND[sample.kind];
    assertEquals(sample.status.conditions?.filter(({ type }) => !known.includes(type)) ?? [], [], name);
  }
});

function luaValue(value: unknown): string {
  if (Array.isArray(value)) return `{${value.map(luaValue)}}`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value) ?? "nil";
  return `{${Object.entries(value).map(([key, member]) => `["${key}"]=${luaValue(member)}`)}}`;
}

Deno.test({
  name: `Argo CD's health checks agree${LUA === null ? " (skipped: no lua here, see ./dev setup --all)" : ""}`,
  ignore: LUA === null,
  async fn() {
    const { data } = parse(await Deno.readTextFile(`${ROOT}/deploy/argocd/argocd-cm.yaml`));
    // Argo CD gives a script the global `obj`, and no standard library unless it is configured to.
    const program = SAMPLES.map(([, sample]) =>
      `do
      local _ENV = { ipairs = ipairs, print = print, type = type, setfenv = setfenv }
      _ENV.obj = ${luaValue({ ...sample, metadata: { generation: 1 } })}
      local check = function() ${data[`resource.customizations.health.fleet.nationtech.io_${sample.kind}`]} end
      if setfenv then setfenv(check, _ENV) end
      local health = check()
      print(health.status .. " " .. type(health.message))
    end`
    ).join("\n");
    const child = new Deno.Command(LUA ?? "", { args: ["-"], stdin: "piped", stdout: "piped" }).spawn();
    await new Blob([`getmetatable("").__index = nil\n${program}`]).stream().pipeTo(child.stdin);
    const lines = new TextDecoder().decode((await child.output()).stdout).split("\n");
    assertEquals(
      SAMPLES.map(([name], index) => `${name}: ${lines[index]}`),
      SAMPLES.map(([name, , verdicts]) => `${name}: ${verdicts.split(" ")[1]} string`),
    );
  },
});
