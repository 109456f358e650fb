/** Every document that an earlier release has stored is read by today's programs, and nothing of it is lost. */
import { assert, assertEquals, assertObjectMatch } from "@std/assert";
import { readLastDrain } from "../../agent/lifecycle/drain.ts";
import { agentUpgradeAttempt, agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { deviceGroups, deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import { deploymentStatus, desiredGeneration, GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import { GOOD_WORKLOADS_PREFIX, goodWorkloads, stagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import {
  deploymentChangeRecord,
  deploymentRolloutRecord,
  OPERATOR_HEARTBEAT_KEY,
  releaseChangeRecord,
  rolloutHistoryRecord,
  tickRecord,
} from "../../contracts/history/history_records.ts";
import { actionRecord } from "../../contracts/history/actions.ts";
import { readRecord } from "../../contracts/history/reads.ts";
import { deviceRecord } from "../../contracts/history/device_history.ts";
import { storedDeploymentChange, workloadKey } from "../../contracts/history/history_workloads.ts";
import { podmanV0 } from "../../contracts/containers/podman_workload.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { OPERATOR_INFO_KEY, operatorInfo } from "../../contracts/resources/operator_info.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { STABLE_VERSIONS_PREFIX, stableVersions } from "../../contracts/history/stable_versions.ts";
import { deliveredLogin, deliveredSecret } from "../../contracts/containers/secrets.ts";
import { packageList, packageListDigest } from "../../contracts/devices/package_list.ts";
import { serverMove } from "../../contracts/devices/server_move.ts";
import { storedSecret } from "../../contracts/history/stored_secret.ts";
import { systemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { anyTaskAttempt, anyTaskHistoryRecord, anyTaskPlanManifest, taskPlanChunk } from "../../mod.ts";
import { KEYS, REVOCATIONS, TOKENS } from "../../fleet/logins/records.ts";
import { decodeDocument } from "../../fleet/stores/resource_document.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { silentLogger } from "../../lib/log.ts";
import { SETTINGS_KEY, sharedSettings } from "../../operator/control_plane/shared_settings.ts";
import { JournalStore } from "../../updater/agent_upgrade/journal_store.ts";
import { ProcessRecordFile } from "../../updater/services/supervisor/agent_files.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { PATHS } from "../../testing/updater/simulated_machine.ts";
import { nameOf } from "../../testing/builds/earlier_release.ts";
import { LedgerStore } from "../../updater/system_upgrade/ledger_store.ts";
import { FIRST_RELEASE } from "./kept_releases.ts";
import { JOINED_FLEETS, STORED_RELEASES, type StoredEntry, type StoredRelease } from "./stored_release.ts";

/** Nothing reads the values of these: padding that shows whether the disk is full, and a write whose time matters. */
const UNREAD_KEYS = ["operator.disk-probe", OPERATOR_HEARTBEAT_KEY];
/** Early releases stored these fields of rollout records and desired-state entries. Nothing has read them since. */
const UNREAD_FIELDS = ["brakedAfter", "brakedOn", "churnPercent", "priorChangedAtMs", "priorSuspect"];

const HISTORY_DECODERS: Readonly<Record<string, Decoder<Record<string, unknown>>>> = {
  rollout: rolloutHistoryRecord,
  change: releaseChangeRecord,
  "deployment-rollout": deploymentRolloutRecord,
  "deployment-change": storedDeploymentChange,
  "deployment-values": deploymentChangeRecord,
  device: deviceRecord,
  tick: tickRecord,
  action: actionRecord,
  read: readRecord,
};

/** Who reads the documents of a bucket; resources have a reader of their own. */
const DECODERS: Readonly<
  Partial<Record<BucketName, (key: string) => Decoder<Record<string, unknown>>>>
> = {
  "desired-state": (key) => key.endsWith(`.${GENERATION_TOKEN}`) ? desiredGeneration : stagedEntry,
  "deployment-status": () => deploymentStatus,
  "device-info": () => deviceInfo,
  "device-heartbeat": () => heartbeat,
  "agent-upgrade-intent": () => agentUpgradeAttempt,
  "agent-upgrade-status": () => agentUpgradeStatus,
  "system-upgrade-intent": () => anyTaskAttempt,
  "system-upgrade-status": () => systemUpgradeStatus,
  "task-plan": (key) => key.includes(".") ? taskPlanChunk : anyTaskPlanManifest,
  "release-rollout": (key) => {
    if (Object.values(STABLE_VERSIONS_PREFIX).some((prefix) => key.startsWith(prefix))) return stableVersions;
    return key.startsWith(GOOD_WORKLOADS_PREFIX) ? goodWorkloads : rolloutRecord;
  },
  "task-history": (key) =>
    key.startsWith(workloadKey("")) ? podmanV0 : HISTORY_DECODERS[key.split(".", 1).join()] ?? anyTaskHistoryRecord,
  "device-groups": () => deviceGroups,
  "fleet-secrets": () => storedSecret,
  "device-secrets": () => (value, path) => ("base64" in Object(value) ? deliveredSecret : deliveredLogin)(value, path),
  "device-settings": () => serverMove,
  "device-packages": (key) => key.endsWith(".list") ? packageList : packageListDigest,
};

function decoded({ bucket, bytes, key }: StoredEntry): Record<string, unknown> {
  if (bucket === BUCKETS.logins) {
    const records = [TOKENS, KEYS, REVOCATIONS].find((candidate) => candidate.key(candidate.nameOf(key)) === key);
    return { ...records?.decode({ key, value: bytes, revision: 1, deleted: false, receivedAtMs: 0 })?.record };
  }
  if (bucket !== BUCKETS.resources) {
    const decoder = DECODERS[bucket]?.(key);
    assert(decoder, `no decoder is listed for ${bucket}`);
    return decodeBytes(decoder, bytes, documentMaxBytes(bucket));
  }
  if (key === OPERATOR_INFO_KEY) return decodeBytes(operatorInfo, bytes, documentMaxBytes(bucket));
  if (key === SETTINGS_KEY) return decodeBytes(sharedSettings, bytes, documentMaxBytes(bucket));
  const kind = RESOURCE_KINDS.find((candidate) => key.startsWith(`${candidate.toLowerCase()}.`));
  return kind === undefined ? {} : { schema: 1, ...decodeDocument(kind, key, bytes, 1).resource };
}

/** A disk with one file of a release, and the file as JSON. */
async function diskWith(release: StoredRelease, name: string, path: string) {
  const disk = new MemoryFileSystem();
  const bytes = await release.read(name);
  await disk.makeDirectory(path.slice(0, path.lastIndexOf("/")), 0o700);
  await replaceFile(disk, path, bytes, { mode: 0o600 });
  return { disk, document: JSON.parse(new TextDecoder().decode(bytes)) };
}

for (const release of [...STORED_RELEASES, ...JOINED_FLEETS]) {
  const entries = await release.entries();
  for (const name of new Set(entries.map(({ bucket }) => bucket))) {
    Deno.test(`a document stored by ${release.name} is readable: ${name}`, () => {
      for (const entry of entries.filter(({ bucket, key }) => bucket === name && !UNREAD_KEYS.includes(key))) {
        const fields = Object.entries(entry.document).filter(([field]) => !UNREAD_FIELDS.includes(field));
        assertObjectMatch(decoded(entry), Object.fromEntries(fields), entry.key);
      }
    });
  }
}

for (const release of STORED_RELEASES) {
  const entries = await release.entries();

  Deno.test(`resources of every kind stored by ${release.name} are readable`, () => {
    const kinds = entries.filter(({ bucket }) => bucket === BUCKETS.resources).flatMap(({ document }) =>
      document["kind"] ?? []
    );
    const later = release.name === nameOf(FIRST_RELEASE) ? [] : ["TaskSchedule"];
    assertEquals([...new Set(kinds)].sort(), ["AgentRelease", "Device", "FleetDeployment", "TaskRun", ...later]);
  });

  Deno.test(`the upgrade journal stored by ${release.name} is readable`, async () => {
    const paths = managedPaths((await release.journal()).root);
    const { disk, document } = await diskWith(release, "journal.json", paths.journal);
    assertObjectMatch({ ...(await JournalStore.open(disk, paths)).record }, document.body);
  });

  for (const name of ["ledger-rebooting.json", "ledger-failed.json"]) {
    Deno.test(`the ledger stored by ${release.name} is readable: ${name}`, async () => {
      const { disk, document } = await diskWith(release, name, PATHS.ledger);
      assertObjectMatch({ ...await LedgerStore.read(disk, PATHS) }, document.body);
    });
  }

  Deno.test(`the last drain and process record stored by ${release.name} are readable`, async () => {
    const process = await diskWith(release, "agent-process.json", "/state/process");
    assertEquals(await new ProcessRecordFile(process.disk, "/state/process", silentLogger).load(), process.document);
    const drain = await diskWith(release, "last-drain.json", "/state/drain");
    assertEquals(await readLastDrain(drain.disk, "/state/drain", silentLogger), drain.document);
  });
}
