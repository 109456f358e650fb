/**
 * Good and bad resources, for comparing the verdicts of the decoders and the API server. Each one is a valid sample
 * with one field changed.
 *
 * @module
 */
import { FILE_MAX_CHARS } from "../../contracts/containers/container_settings.ts";
import { LABELS_MAX } from "../../contracts/core/limits.ts";
import { API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import type { Schema } from "../../contracts/core/schema.ts";
import { resourceSchema } from "../../fleet/kinds/resource_schema.ts";
import { STACK_CONTAINER } from "./stack_container.ts";

/** Values to put at a dotted path. `undefined` removes the field. */
export type Changes = readonly [kind: ResourceKind, path: string, values: readonly unknown[]];

const golden = (name: string) =>
  JSON.parse(Deno.readTextFileSync(new URL(`../../tests/golden/wire/${name}.json`, import.meta.url)));
const AT = "2026-11-29T02:30:00.000Z";

const SAMPLES = {
  Device: {
    spec: { groups: ["production"], hold: { reason: "audit", until: AT }, retired: { at: AT } },
    status: golden("device").status,
  },
  AgentRelease: {
    spec: golden("agent_release").spec,
    status: {
      ...golden("agent_release").status,
      rollout: {
        identity: "0".repeat(64),
        rule: "CanariesFirst",
        startedAt: AT,
        canaries: 1,
        canariesPassed: 0,
        hold: { id: "1", reason: "CanaryFailed", message: "device-1 rolled back" },
      },
    },
  },
  FleetDeployment: golden("fleet_deployment"),
  TaskRun: golden("task_run"),
  TaskSchedule: {
    spec: { schedule: { weekly: { day: "Sunday", at: "02:30" } }, template: golden("task_run").spec },
    status: {
      cron: "30 2 * * 0",
      claim: { dueAt: AT, manual: true, expiresAt: AT },
      lastRun: { name: "weekly-1", dueAt: AT, manual: false, phase: "Running", expiresAt: AT },
      lastSkipped: { dueAt: AT, manual: false, reason: "RunActive", message: "weekly-1 has not ended" },
    },
  },
};

export function sampleOf(kind: ResourceKind) {
  return { ...structuredClone(SAMPLES[kind]), apiVersion: API_VERSION, kind, metadata: { name: "sample" } };
}

export function changed(kind: ResourceKind, path: string, value: unknown) {
  const document = sampleOf(kind);
  const names = path.split(".");
  const last = names.pop() ?? "";
  names.reduce((parent, name) => parent[name] ??= {}, document)[last] = value;
  return JSON.parse(JSON.stringify(document));
}

const times = <T>(count: number, make: (index: number) => T) => Array.from({ length: count }, (_, i) => make(i));
const entries = (count: number, value = "v") => Object.fromEntries(times(count, (index) => [`k${index}`, value]));

/** For every field of a spec or status: absence, other types, and each limit with the value just beyond it. */
export function edgesOf(kind: ResourceKind, part: "spec" | "status"): Changes[] {
  const found = new Map<Schema, Changes>();
  const visit = (schema: Schema, value: unknown, path: string) => {
    if (!found.has(schema)) found.set(schema, [kind, path, edgeValues(schema, value)]);
    for (const name of Object.keys(schema.properties ?? (typeof value === "object" && value || {}))) {
      const inner = schema.properties?.[name] ?? schema.items ?? schema.additionalProperties;
      if (inner && value !== undefined) visit(inner, Object(value)[name], `${path}.${name}`);
    }
  };
  visit(resourceSchema(kind).properties?.[part] ?? {}, sampleOf(kind)[part], part);
  return [...found.values()];
}

function edgeValues(schema: Schema, sample: unknown): unknown[] {
  const { minimum = 0, maximum, maxLength, maxItems, maxProperties } = schema;
  const any = [undefined, true];
  if (schema.enum !== undefined) return [...any, schema.enum.at(-1), "other"];
  if (maximum !== undefined) return [...any, minimum - 1, minimum, maximum, maximum + 1];
  if (maxLength !== undefined) {
    return [...any, "", "a\0", ...[maxLength, maxLength + 1].map((length) => String(sample).padEnd(length, "a"))];
  }
  if (maxItems !== undefined) return [...any, [], times(maxItems + 1, () => Object(sample)[0])];
  return [...any, {}, ...maxProperties === undefined ? [] : [entries(maxProperties), entries(maxProperties + 1)]];
}

const crons = (...expressions: string[]) => expressions.map((cron) => ({ cron }));

const URL_PATH = "spec.artifacts.0.url";
const APP = "spec.podmanV0.containers.0";
const NIGHT = { days: ["Sat"], start: "22:00", end: "02:00" };
const DIGEST = `sha256:${"0".repeat(64)}`;

/** The most containers, and nearly the most bytes: CEL's cost is also limited at run time. */
const LARGE_WORKLOAD = times(64, (index) => ({
  name: `c${index}`,
  image: "localhost/a:1",
  env: entries(96, ""),
  labels: entries(64, ""),
}));

/** Each container waits for the last sixteen, which takes the longest search. */
const DEPENDENT_WORKLOAD = times(64, (index) => ({
  name: `c${index}`,
  image: "localhost/a:1",
  dependsOn: index < 48 ? times(16, (other) => ({ name: `c${48 + other}` })) : [],
}));

export const GOOD: readonly Changes[] = [
  ["Device", "metadata.name", ["a".repeat(63)]],
  ["Device", "metadata.labels", [{ "device-id": "sample" }, entries(LABELS_MAX - 1)]],
  ["Device", "spec.confirmedAt", ["2028-02-29T00:00:00.000Z", "2026-01-01T00:00:00Z"]],
  ["Device", "spec.retired.at", ["2026-01-01T00:00:00.123456-05:30"]],
  ["AgentRelease", "metadata.name", ["agent-1.4"]],
  ["AgentRelease", "metadata.labels", [entries(LABELS_MAX), { "device-id": "other" }]],
  ["AgentRelease", "spec.version", ["1.0.0-rc.1+build.5"]],
  ["AgentRelease", "spec.allowedGroups", [times(64, (index) => `${index}`.padEnd(128, "g"))]],
  ["AgentRelease", URL_PATH, ["https://[::1]:8443/a@b?c=d", "oci://R.example:5000/a/b:1", `oci://r/a@${DIGEST}`]],
  ["TaskRun", "spec.targetSelector.matchLabels", [{ "example.com/site": "" }]],
  ["TaskRun", "spec.targetSelector.matchExpressions", [null, [], [{ key: "site", operator: "Exists" }]]],
  ["FleetDeployment", `${APP}.image`, ["host:5000/a:1", `r.example/a:1@${DIGEST}`]],
  ["FleetDeployment", `${APP}.restartPolicy`, ["no"]],
  ["FleetDeployment", `${APP}.healthCheck`, [{ command: ["c"], restart: true }]],
  ["FleetDeployment", `${APP}.ports.0.hostIp`, ["FE80::1"]],
  ["FleetDeployment", `${APP}.volumes.0.target`, ["/a/.b/..c"]],
  ["FleetDeployment", "spec.podmanV0.containers", [LARGE_WORKLOAD, DEPENDENT_WORKLOAD]],
  ["FleetDeployment", APP, [STACK_CONTAINER]],
  ["FleetDeployment", "spec.window", [{ start: "00:00", end: "24:00" }, { ...NIGHT, timeZone: "Europe/Berlin" }]],
  ["TaskSchedule", "spec.schedule", [{ daily: { at: "23:59" } }, { yearly: { month: 12, day: 31, at: "00:00" } }]],
  ["FleetDeployment", "spec.window", [{ ...NIGHT, days: ["Saturday", "Sun"] }]],
  ["TaskSchedule", "spec.schedule", crons("0 2 * * 1-5", " 0  2 1,15 * * ", "0 2 * * Monday-friday")],
  ["TaskSchedule", "spec.schedule", [{ weekly: { day: "Sat", at: "02:00" } }]],
];

export const BAD: readonly Changes[] = [
  ["Device", "metadata.name", ["a".repeat(64), "a.b", "A"]],
  ["Device", "metadata.labels", [{ "device-id": "other" }]],
  ["Device", "spec.confirmedAt", ["2026-02-30T00:00:00.000Z", "2026-01-01T24:00:00.000Z", "2026-01-01T00:00:00"]],
  ["AgentRelease", "metadata.labels", [entries(LABELS_MAX + 1)]],
  ["AgentRelease", "spec.pasued", [true]],
  ["AgentRelease", "spec.priority", [1.5, "5"]],
  ["AgentRelease", "spec.version", ["v1.0.0", "1.0", "1.0.0\n"]],
  ["AgentRelease", "spec.allowedGroups", [["a", "a"]]],
  ["AgentRelease", "spec.artifacts.1.form", ["compiled"]],
  ["AgentRelease", URL_PATH, ["http://h/a", "HTTPS://h/a", "https:///a", "https://u:p@h/a", "https://h/a#b"]],
  ["AgentRelease", URL_PATH, ["oci://r/a", "oci://r:1", "oci://r/A:1", `oci://r/a:1@${DIGEST}`, "oci://u@r/a:1"]],
  // The second is one workload too many.
  ["TaskRun", "spec.rebootV1", [{ force: true }, {}]],
  ["TaskSchedule", "spec.template.rebootV1", [{}]],
  ["TaskRun", "spec.systemUpgradeV1", [{ reboot: false }, null]],
  ["TaskRun", "spec.targetSelector.matchLabels", [{ "a b": "c" }, { [`${"a".repeat(254)}/b`]: "c" }]],
  ["TaskRun", "spec.targetSelector.matchLabels", [{ site: null }, null]],
  ["AgentRelease", "spec.targetSelector.matchLabels", [null]],
  ["FleetDeployment", "spec.targetSelector.matchLabels", [null]],
  ["TaskSchedule", "spec.template.targetSelector.matchLabels", [null]],
  ["FleetDeployment", `${APP}.name`, ["metrics"]],
  ["FleetDeployment", `${APP}.image`, ["nginx:1", "library/nginx:1", "r.example/a", "r.example:5000/a"]],
  ["FleetDeployment", `${APP}.networkMode`, ["host", "none"]],
  ["FleetDeployment", `${APP}.healthCheck`, [{ command: ["c"], restart: "always" }, { restart: true }]],
  ["FleetDeployment", `${APP}.env`, [{ "1A": "b" }, { ["A".repeat(257)]: "b" }]],
  ["FleetDeployment", `${APP}.labels`, [{ "fleet.nationtech.io/name": "a" }]],
  ["FleetDeployment", `${APP}.secrets`, [[{ name: "a", env: "LOG_LEVEL" }]]],
  ["FleetDeployment", `${APP}.volumes.0.source`, ["data", "/a/../b", "/a:b"]],
  ["FleetDeployment", `${APP}.volumes.0.uid`, [1]],
  ["FleetDeployment", `${APP}.volumes.0.checkout`, [{}]],
  ["FleetDeployment", `${APP}.volumes.1.file`, ["/a", "/a/b"]],
  ["FleetDeployment", `${APP}.files`, [[{ target: "/a", content: "", gzip: "AAAA" }]]],
  ["FleetDeployment", `${APP}.volumes.1.source`, ["/data"]],
  ["FleetDeployment", `${APP}.volumes.1.target`, ["/etc/shop", "/a/."]],
  ["FleetDeployment", APP, [
    { ...STACK_CONTAINER, sharedNetwork: false, networkMode: "host", aliases: [] },
    { ...STACK_CONTAINER, networkMode: "bridge" },
  ]],
  ["FleetDeployment", `${APP}.aliases`, [["web"]]],
  ["FleetDeployment", `${APP}.dependsOn`, [[{ name: "nobody" }], [{ name: "metrics" }, { name: "metrics" }]]],
  ["FleetDeployment", `${APP}.files`, [[{ target: "/a" }], [{ target: "/a", content: "", base64: "AA==" }]]],
  ["FleetDeployment", `${APP}.files`, [[{ target: "/a/../b", content: "" }], [{ target: "/a", base64: "AAA" }]]],
  ["FleetDeployment", `${APP}.devices`, [[{ source: "/etc/shadow" }], [{ source: "/dev/../etc" }]]],
  ["FleetDeployment", `${APP}.deviceEnv`, [{ LOG_LEVEL: { from: "id" } }, { A: { from: "label" } }]],
  ["FleetDeployment", `${APP}.deviceEnv`, [{ A: { from: "id", default: "a" } }]],
  ["FleetDeployment", `${APP}.capabilities`, [{ add: ["ALL"] }, { add: ["SYS_ADMIN"] }, { drop: ["CAP_KILL"] }]],
  ["FleetDeployment", `${APP}.sysctls`, [{ "kernel.shmmax": "1" }]],
  ["FleetDeployment", `${APP}.ulimits`, [[{ name: "nofile", soft: 2, hard: 1 }]]],
  ["FleetDeployment", `${APP}.secrets`, [[{ name: "a", env: "A", target: "/a" }], [{
    name: "a",
    env: "A",
    mode: "0400",
  }]]],
  ["FleetDeployment", `${APP}.workingDir`, ["/a/.."]],
  ["FleetDeployment", "spec.window", [{ ...NIGHT, end: NIGHT.start }, { ...NIGHT, start: "24:00" }]],
  ["FleetDeployment", "spec.window", [{ ...NIGHT, days: [] }, { ...NIGHT, timeZone: "+02:00" }]],
  ["TaskSchedule", "spec.schedule", [{}, { daily: { at: "24:00" } }, { daily: { at: "02:00" }, cron: "0 2 * * *" }]],
  ["TaskSchedule", "spec.schedule", crons("@daily", "0 0 2 * * *", "0 2 1 * 1", "0 2 */2 * 1", "TZ=UTC 2 * * *")],
];

const CHECKED_OUT = { type: "named", source: "site", target: "/site" };

/** The user documentation lists these too. */
export const ONLY_SERVER_ACCEPTS: readonly Changes[] = [
  // The operator creates devices like this.
  ["Device", "spec", [undefined]],
  // It treats null as absent.
  ["AgentRelease", "spec.paused", [null]],
  // Beyond CEL's cost budget.
  ["FleetDeployment", `${APP}.ports`, [times(2, () => ({ containerPort: 80, hostPort: 80 }))]],
  ["FleetDeployment", `${APP}.secrets`, [[{ name: "a" }, { name: "a" }], [{ name: "a" }, {
    name: "a",
    target: "/a",
    uid: 1,
  }]]],
  ["FleetDeployment", `${APP}.tmpfs`, [[{ target: "/etc/shop" }]]],
  ["FleetDeployment", "spec.podmanV0.containers", [[
    { name: "db", image: "localhost/a:1", stopTimeoutSeconds: 31 },
    { name: "app", image: "localhost/a:1", stopTimeoutSeconds: 570, dependsOn: [{ name: "db" }] },
  ]]],
  ["FleetDeployment", `${APP}.dependsOn`, [[{ name: "metrics", condition: "healthy" }]]],
  ["FleetDeployment", `${APP}.volumes`, [
    [{ ...CHECKED_OUT, checkout: {} }, { ...CHECKED_OUT, target: "/b" }],
    [{ ...CHECKED_OUT, checkout: { files: [{ target: "/a", content: "" }, { target: "/a/b", content: "" }] } }],
  ]],
  // CEL has no size as JSON, no length in UTF-16, and another URL parser.
  ["FleetDeployment", `${APP}.env`, [entries(17, "v".repeat(8_000)), { A: "😀".repeat(5_000) }]],
  ["AgentRelease", URL_PATH, ["https://h:99999/a"]],
  // Checks for new manifests only. Stored resources may break them, and must still be importable.
  ["TaskSchedule", "spec.schedule", [{ cron: "61 2 * * *" }, { yearly: { month: 2, day: 30, at: "00:00" } }]],
  ["AgentRelease", URL_PATH, ["https://h:25/a"]],
  ["FleetDeployment", "spec.window", [{ ...NIGHT, timeZone: "Europe/Atlantis" }, { ...NIGHT, timeZone: "Etc/GMT+2" }]],
  ["FleetDeployment", `${APP}.volumes.0.source`, ["/run/podman"]],
  ["FleetDeployment", `${APP}.ports.0.hostIp`, ["127.0.0.1".padEnd(45, "a")]],
  ["FleetDeployment", `${APP}.packedFiles`, ["undefined".padEnd(FILE_MAX_CHARS, "a")]],
];

export const ONLY_SERVER_REFUSES: readonly Changes[] = [
  // The decoder stays lenient about a label's prefix, so that stored resources remain readable.
  ["Device", "metadata.labels", [{ "a..b/c": "d" }]],
];
