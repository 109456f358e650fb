/**
 * The tables and lists of `docs/reference/wire/`.
 *
 * @module
 */
import { BUCKET_SPECS, documentMaxBytes } from "../../contracts/buckets.ts";
import { logAnswer, logRequest } from "../../contracts/containers/logs.ts";
import { podmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { schemaOf } from "../../contracts/core/schema.ts";
import * as deployments from "../../contracts/deployments/fleet_deployment.ts";
import { deviceGroups, deviceInfo, heartbeat, meteringOrder } from "../../contracts/devices/device.ts";
import { inventory } from "../../contracts/devices/inventory.ts";
import { packageList, packageListDigest } from "../../contracts/devices/package_list.ts";
import { resumeMark } from "../../contracts/devices/resume_mark.ts";
import { serverMove } from "../../contracts/devices/server_move.ts";
import { usageAnswer } from "../../contracts/devices/usage.ts";
import { restartAnswer, restartRequest } from "../../contracts/history/restart.ts";
import { joinFile } from "../../contracts/membership/joining.ts";
import * as upgrades from "../../contracts/releases/agent_upgrade.ts";
import { devicePermissions } from "../../contracts/subjects.ts";
import { rebootAttempt } from "../../contracts/updater/reboot.ts";
import * as system from "../../contracts/updater/system_upgrade.ts";
import { supportRequest } from "../../contracts/support/documents.ts";
import { archiveIndex } from "../../contracts/support/volume_archive.ts";
import { volumeReport } from "../../contracts/support/volume_transfers.ts";
import * as socket from "../../contracts/updater/updater_protocol.ts";
import { Docstrings } from "./docstrings.ts";
import { fieldTable } from "./fields.ts";
import { code, table } from "./markdown.ts";

/** The decoder of each document, by the name of its type. */
const DOCUMENTS: Readonly<Record<string, Decoder<unknown>>> = {
  DeviceInfo: deviceInfo,
  Inventory: inventory,
  PackageList: packageList,
  PackageListDigest: packageListDigest,
  Heartbeat: heartbeat,
  DeviceGroups: deviceGroups,
  MeteringOrder: meteringOrder,
  ServerMove: serverMove,
  ResumeMark: resumeMark,
  AgentUpgradeAttempt: upgrades.agentUpgradeAttempt,
  AgentUpgradeStatus: upgrades.agentUpgradeStatus,
  SelfTestReport: upgrades.selfTestReport,
  DesiredGeneration: deployments.desiredGeneration,
  DesiredDeployment: deployments.desiredDeployment,
  DeploymentStatus: deployments.deploymentStatus,
  SystemUpgradeAttempt: system.systemUpgradeAttempt,
  RebootAttempt: rebootAttempt,
  SystemUpgradeStatus: system.systemUpgradeStatus,
  PackageGroup: system.packageGroup,
  LogRequest: logRequest,
  LogAnswer: logAnswer,
  RestartRequest: restartRequest,
  RestartAnswer: restartAnswer,
  UsageAnswer: usageAnswer,
  SupportRequest: supportRequest,
  VolumeReport: volumeReport,
  ArchiveIndex: archiveIndex,
  JoinFile: joinFile,
  UpdaterState: socket.updaterState,
  AttemptOutcome: socket.attemptOutcome,
  UpdaterRefusal: socket.updaterRefusal,
};

/** The fields that a document shares with an earlier one. The page names them, and refers to the earlier table. */
const SHARED_FIELDS: Readonly<Record<string, readonly string[]>> = {
  RebootAttempt: ["attemptId", "runId", "deviceId", "expiresAt"],
  SystemUpgradeStatus: [
    "deviceId",
    "attemptDigest",
    "reason",
    "failureClass",
    "error",
    "startedAt",
    "updatedAt",
    "journalUnit",
    "transitions",
  ],
};

/** The lists whose values a page explains, by the name of their constant. */
const VALUE_LISTS = {
  UPGRADE_PHASES: upgrades.UPGRADE_PHASES,
  DEPLOYMENT_PHASES: deployments.DEPLOYMENT_PHASES,
  CONTAINER_STATES: deployments.CONTAINER_STATES,
  SYSTEM_UPGRADE_PHASES: system.SYSTEM_UPGRADE_PHASES,
  UPDATER_ERROR_CODES: socket.UPDATER_ERROR_CODES,
};

const ELSEWHERE = [
  [schemaOf(podmanV0), "../containers.md"],
  [schemaOf(inventory), "documents.md#inventory"],
  [schemaOf(upgrades.agentUpgradeStatus), "documents.md#upgrade-status"],
  [schemaOf(system.systemUpgradeStatus), "documents.md#system-status"],
  [schemaOf(system.packageGroup), "documents.md#packages"],
] as const;

export function wireBlocks(): Record<string, string> {
  const docstrings = new Docstrings();
  const tables = Object.entries(DOCUMENTS).map(([type, decoder]) => {
    // The conventions explain `schema` once for all documents.
    const leftOut = ["schema", ...SHARED_FIELDS[type] ?? []];
    const has = (name: string) => !leftOut.includes(name);
    return [type, fieldTable(schemaOf(decoder), { has, elsewhere: ELSEWHERE, meanings: docstrings.ofFields(type) })];
  });
  const lists = Object.entries(VALUE_LISTS).map(([name, values]) => [name, docstrings.ofValues(name, values)]);
  return { "buckets": bucketTable(), "permissions": permissionList(), ...Object.fromEntries([...tables, ...lists]) };
}

function bucketTable(): string {
  const rows = BUCKET_SPECS.map(({ name, storage, maxAgeS, optional, confidential }) => {
    const traits: string[] = [storage === "memory" ? "memory (file in a cluster)" : storage];
    if (maxAgeS !== undefined) traits.push(`expires after ${maxAgeS / 86_400} days`);
    if (optional) traits.push("optional");
    if (confidential) traits.push("confidential");
    return [code(name), documentMaxBytes(name).toLocaleString("en-US"), traits.join(", ")];
  });
  return table(["Bucket", "Largest document, in bytes", "Storage"], rows);
}

function permissionList(): string {
  const { publish, subscribe } = devicePermissions("device-1");
  return ["```text", "# publish", ...publish.allow, "# subscribe", ...subscribe.allow, "```"].join("\n");
}
