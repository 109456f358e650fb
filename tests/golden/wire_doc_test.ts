/**
 * People write clients from `docs/reference/wire/`, so it must not drift from the decoders: every member, whether it
 * is required, and every code is compared with the program. The statuses of resources are described by their schemas.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { agentReleaseSpec } from "../../contracts/releases/agent_release.ts";
import {
  agentUpgradeAttempt,
  agentUpgradeStatus,
  selfTestReport,
  UPGRADE_PHASES,
} from "../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { type Decoder, isOptional, structureOf } from "../../contracts/core/codec.ts";
import { deviceGroups, deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import { deviceSpec } from "../../contracts/membership/device_resource.ts";
import {
  CONTAINER_STATES,
  DEPLOYMENT_PHASES,
  deploymentStatus,
  desiredDeployment,
  desiredGeneration,
  fleetDeploymentSpec,
} from "../../contracts/deployments/fleet_deployment.ts";
import {
  failureReasons,
  progressCurve,
  releaseChangeRecord,
  rolloutHistoryRecord,
  tickRecord,
} from "../../contracts/history/history_records.ts";
import { joinFile } from "../../contracts/membership/joining.ts";
import { BUCKET_HEADERS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { logAnswer, logRequest } from "../../contracts/containers/logs.ts";
import { podmanV0 } from "../../contracts/containers/podman_workload.ts";
import { READINESS_STEPS } from "../../contracts/devices/readiness.ts";
import { rebootAttempt } from "../../contracts/updater/reboot.ts";
import { storedMetadata } from "../../contracts/resources/resource.ts";
import { restartAnswer, restartRecord, restartRequest } from "../../contracts/history/restart.ts";
import { rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { stableVersions } from "../../contracts/history/stable_versions.ts";
import { devicePermissions } from "../../contracts/subjects.ts";
import {
  SYSTEM_UPGRADE_PHASES,
  SYSTEM_UPGRADE_REASONS,
  systemUpgradeAttempt,
  systemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import {
  taskHistoryRecord,
  taskLeftOut,
  taskPlanChunk,
  taskPlanManifest,
  taskRunSpec,
} from "../../contracts/tasks/task_run.ts";
import { taskScheduleSpec } from "../../contracts/tasks/task_schedule.ts";
import {
  attemptOutcome,
  DURABLE_PHASES,
  UPDATER_ERROR_CODES,
  updaterRefusal,
  updaterState,
} from "../../contracts/updater/updater_protocol.ts";
import { readWirePages } from "./wire_pages.ts";

const DOCUMENTS: Readonly<Record<string, Decoder<unknown>>> = {
  agentReleaseSpec,
  agentUpgradeAttempt,
  agentUpgradeStatus,
  attemptOutcome,
  deploymentStatus,
  desiredDeployment,
  desiredGeneration,
  deviceGroups,
  deviceInfo,
  deviceSpec,
  fleetDeploymentSpec,
  heartbeat,
  joinFile,
  logAnswer,
  logRequest,
  podmanV0,
  failureReasons,
  progressCurve,
  releaseChangeRecord,
  restartAnswer,
  restartRecord,
  restartRequest,
  rolloutHistoryRecord,
  rolloutRecord,
  tickRecord,
  rebootAttempt,
  selfTestReport,
  stableVersions,
  storedMetadata,
  systemUpgradeAttempt,
  systemUpgradeStatus,
  taskHistoryRecord,
  taskLeftOut,
  taskPlanChunk,
  taskPlanManifest,
  taskRunSpec,
  taskScheduleSpec,
  updaterRefusal,
  updaterState,
};

/** Decoders that are made by hand: they have no structure to compare with. */
const WITHOUT_STRUCTURE = ["updaterRequest", "updaterResponse"];

/** Members whose own members have a table of their own. */
const ELSEWHERE = new Set([
  "transaction.status",
  "systemUpgrade",
  "spec",
  "template",
  "conditions",
  "podmanV0",
  "previous",
  "reasons",
  "progress",
  "members",
  "cohorts[].soaks",
  "versions[].release",
  "versions[].podmanV0",
]);

const page = await readWirePages();

/** Rows of the table that follows a marker, as cells. A table that is split by subject repeats its marker. */
function tableAfter(marker: string): string[][] {
  const parts = page.split(marker).slice(1);
  assert(parts.length > 0, `docs/reference/wire/ lacks ${marker}`);
  return parts.flatMap((part) => {
    const lines = part.split("\n").slice(1);
    const end = lines.findIndex((line) => !line.startsWith("|"));
    return lines.slice(2, end).map((line) => line.split(/(?<!\\)\|/).slice(1, -1).map((cell) => cell.trim()));
  });
}

function codesIn(cell: string | undefined): string[] {
  return [...(cell ?? "").matchAll(/`([^`]+)`/g)].flatMap(([, code]) => code ?? []);
}

/** Required members, and those that may be absent, by path; `[]` stands for any item. */
type Members = Map<string, boolean>;

/** Tables that complete a document's own, each with the path of its members. */
function furtherTables(name: string): [marker: string, prefix: string][] {
  if (name === "podmanV0") return [["<!-- members: containers[]. -->", "containers[]."]];
  if (name.endsWith("UpgradeStatus")) return [["<!-- fields: status -->", ""]];
  const targetsDevices = ["agentReleaseSpec", "fleetDeploymentSpec", "taskRunSpec"].includes(name);
  return targetsDevices ? [["<!-- fields: placement -->", ""]] : [];
}

function documentedMembers(name: string): Members {
  const members: Members = new Map();
  for (const [marker, prefix] of [[`<!-- document: ${name} -->`, ""] as const, ...furtherTables(name)]) {
    for (const [names = ""] of tableAfter(marker)) {
      for (const member of codesIn(names)) {
        assert(!members.has(prefix + member), `${name}: ${member} stands twice`);
        members.set(prefix + member, names.includes(`**\`${member}\`**`));
      }
    }
  }
  return members;
}

/** Members of a decoder; a required object whose members are listed needs no row of its own. */
function decodedMembers(decoder: Decoder<unknown>, documented: Members, path = ""): Members {
  const structure = structureOf(decoder);
  if (structure?.kind === "list") return decodedMembers(structure.item, documented, `${path}[]`);
  if (structure?.kind !== "object") return new Map();
  const members: Members = new Map();
  for (const [name, member] of Object.entries(structure.members)) {
    const at = path === "" ? name : `${path}.${name}`;
    const inner = ELSEWHERE.has(at) ? new Map<string, boolean>() : decodedMembers(member, documented, at);
    const rowNeeded = isOptional(member) || inner.size === 0 || documented.has(at);
    if (rowNeeded) members.set(at, !isOptional(member));
    for (const [innerPath, required] of inner) members.set(innerPath, required);
  }
  return members;
}

for (const [name, decoder] of Object.entries(DOCUMENTS)) {
  Deno.test(`docs/reference/wire/ lists every member of ${name}, and whether it is required`, () => {
    const documented = documentedMembers(name);
    const decoded = decodedMembers(decoder, documented);
    // The conventions say once that a document has a required `schema`.
    if (decoded.has("schema")) documented.set("schema", true);
    const sorted = (members: Members) =>
      [...members].map(([path, required]) => `${path}${required ? " req" : ""}`).sort();
    assertEquals(sorted(documented), sorted(decoded));
  });
}

Deno.test("docs/reference/wire/ has no document table that goes unchecked", () => {
  const marked = [...page.matchAll(/<!-- document: (\w+) -->/g)].flatMap(([, name]) => name ?? []);
  assertEquals(marked.sort(), [...Object.keys(DOCUMENTS), ...WITHOUT_STRUCTURE].sort());
});

Deno.test("docs/reference/wire/ explains every code, phase and step", () => {
  const firstColumn = (header: string) => tableAfter(header).flatMap(([cell]) => codesIn(cell));
  assertEquals(firstColumn("<!-- table: codes -->").sort(), UPDATER_ERROR_CODES.toSorted());
  assertEquals(firstColumn("<!-- table: phases -->"), [...UPGRADE_PHASES]);
  assertEquals(firstColumn("<!-- table: system phases -->"), [...SYSTEM_UPGRADE_PHASES]);
  assertEquals(firstColumn("<!-- table: system reasons -->"), [...SYSTEM_UPGRADE_REASONS]);
  const steps = /Steps, in order: ([\s\S]*?)\. The step also/.exec(page)?.[1];
  assertEquals(codesIn(steps), ["config", ...READINESS_STEPS.filter((step) => step !== "config")]);
  assertEquals(firstColumn("<!-- table: deployment phases -->"), [...DEPLOYMENT_PHASES]);
  assertEquals(firstColumn("<!-- table: container states -->"), [...CONTAINER_STATES]);
  const durable = tableAfter("<!-- document: updaterState -->").find(([cell]) =>
    codesIn(cell)[0] === "transaction.phase"
  );
  assertEquals(codesIn(durable?.[2]), [...DURABLE_PHASES]);
});

Deno.test("docs/reference/wire/ lists every bucket with its limit", () => {
  const rows = tableAfter("<!-- table: buckets -->");
  const documented = new Map(rows.map(([bucket, , , , storage, bytes]) => [codesIn(bucket)[0], [storage, bytes]]));
  assertEquals([...documented.keys()].sort(), BUCKET_SPECS.map(({ name }) => name).sort());
  for (const { name, storage, maxValueBytes } of BUCKET_SPECS) {
    const bytes = (maxValueBytes - BUCKET_HEADERS_MAX_BYTES).toLocaleString("en-US");
    assertEquals(documented.get(name), [storage, bytes], name);
  }
});

/** A documented subject as a pattern over the subjects of device-1. */
function subjectPattern(documented: string): RegExp {
  const escaped = documented.replaceAll(/[$.*]/g, "\\$&");
  const pattern = escaped
    .replaceAll(/KV(_|\\\.)B/g, "KV$1[a-z-]+")
    .replaceAll(/<(?:key|filter)>/g, "device-1(?:\\.[>*])?")
    .replaceAll("<consumer>", "\\*")
    .replaceAll(/<(?:deployment UUID|run)>/g, "\\*")
    .replaceAll("<device>", "device-1");
  return new RegExp(`^${pattern}$`);
}

Deno.test("docs/reference/wire/ lists what a device may do in NATS, and nothing else", () => {
  const { publish, subscribe } = devicePermissions("device-1");
  const allowed = [...publish.allow, ...subscribe.allow];
  const documented = tableAfter("<!-- table: rights -->").flatMap(([, subjects]) => codesIn(subjects)).map(
    subjectPattern,
  );
  const undocumented = allowed.filter((subject) => !documented.some((pattern) => pattern.test(subject)));
  const useless = documented.filter((pattern) => !allowed.some((subject) => pattern.test(subject))).map(String);
  assertEquals([undocumented, useless], [[], []]);
});
