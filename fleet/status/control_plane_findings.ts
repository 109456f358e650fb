/**
 * Findings about the control plane: its store, its operators and its NATS servers.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import { storeName } from "../access/open_store.ts";
import type { ControlPlane, Missing } from "../ports/alarms.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../devices/advice/advice.ts";
import { age, counted, joined, partialList } from "../display/format.ts";
import { type Finding, instantOf } from "./finding.ts";
import { accessFindings } from "./access_findings.ts";
import { joinFindings } from "./join_findings.ts";

/**
 * A warning about expiring credentials becomes urgent this long before they expire, in ms. Two days cover a weekend.
 * Expired credentials can lock a device out.
 */
export const CREDENTIALS_EXPIRY_URGENT_MS = 2 * 24 * 3_600_000;

/** Problems that follow from the operator process not working. They are hidden when the root cause is reported. */
const SYMPTOMS: ReadonlySet<Finding["code"]> = new Set(["OperatorDown", "ScheduleLate", "ReleaseStuck"]);

export const NOTHING_STARTS = "Devices keep running, but nothing new starts and this report goes out of date";

/** Adds the control plane's problems to `others`, and removes any of `others` that those problems explain. */
export function withControlPlane(others: readonly Finding[], plane: ControlPlane, nowMs: number): Finding[] {
  const servers = [
    ...certificateFindings(plane, nowMs),
    ...rejectedCertificateFindings(plane),
    ...replicaFindings(plane),
    ...unavailableBucketFindings(plane),
    ...oldBackupFindings(plane, nowMs),
    ...heartbeatStorageFindings(plane),
  ];
  // If this client reads a different store than the fleet uses, drop the findings based on that store's resources.
  if (plane.wrongStore !== undefined) return [wrongStoreFinding(plane.wrongStore), ...servers];
  const down = others.find(({ code }) => code === "OperatorDown");
  const causes = [...restoreHoldFindings(plane), ...fullDiskFindings(plane), ...standbyFindings(plane, down)];
  const isExplained = causes.length > 0 && (down !== undefined || causes.some(({ urgent }) => urgent));
  // `plane.unregistered` lists devices that have reported to NATS but have no Device resource, which suggests data
  // loss. Ignore that list while the operator is down or paused for a restore: the devices may just be new, and waiting
  // for the operator to create their resources.
  const loss = down === undefined && plane.hold === undefined ? plane : { lost: plane.lost };
  return [
    ...causes,
    ...lostStoreFindings(loss),
    ...servers,
    ...joinFindings(plane),
    ...accessFindings(plane, nowMs),
    ...others.filter(({ code }) => !isExplained || !SYMPTOMS.has(code)),
  ];
}

/** Returns a warning if resources were lost, or if this client reads a different store than the fleet uses. */
export function storeProblem(plane: ControlPlane): string | undefined {
  return plane.wrongStore === undefined ? lossText(plane) : wrongStoreText(plane.wrongStore);
}

function wrongStoreText({ active, own }: NonNullable<ControlPlane["wrongStore"]>): string {
  return `the fleet is in ${storeName(active)}, not in ${storeName(own)}`;
}

function lossText({ lost, unregistered }: ControlPlane): string | undefined {
  const missingText = (missing: Missing | undefined, noun: string) =>
    missing?.count ? `${counted(missing.count, noun)} (${partialList(missing.names, missing.count)})` : undefined;
  const devices = missingText(lost?.devices, "device");
  const orGroups = devices && `${devices} or ${lost?.devices.count === 1 ? "its" : "their"} groups`;
  const parts = joined(
    [missingText(unregistered, "device") ?? orGroups, missingText(lost?.deployments, "deployment")],
    " and ",
  );
  return parts && `the store lacks ${parts}`;
}

function wrongStoreFinding(stores: NonNullable<ControlPlane["wrongStore"]>): Finding {
  const { active } = stores;
  return {
    code: "WrongStore",
    urgent: true,
    subject: "fleet",
    what: `This report is not about the fleet: ${wrongStoreText(stores)}`,
    why: ["fleetctl's --namespace, FLEETCTL_NAMESPACE or the configuration file selects the store"],
    since: undefined,
    next: "The fleet's problems go unseen here, and changes made here reach no device",
    command: active.kind === "embedded"
      ? shell`env -u FLEETCTL_NAMESPACE fleetctl status`
      : shell`fleetctl status --namespace ${active.namespace}`,
  };
}

function* lostStoreFindings(plane: ControlPlane): Iterable<Finding> {
  const text = lossText(plane);
  if (text === undefined) return;
  yield {
    code: "StoreLost",
    urgent: true,
    subject: "fleet",
    what: "Resources are missing, although nobody deleted them",
    why: [`Since its loss or restore, ${text}`, "Import your last export, or apply their manifests"],
    since: undefined,
    next: "Their containers keep running, but nobody manages them and 'fleetctl export' fails",
    command: shell`fleetctl import -f fleet.json --dry-run`,
  };
}

const RESTORE_HOLDS = {
  restoring: {
    what: "A restore of NATS has not finished",
    why: ["If it was interrupted, run it again"],
    command: shell`fleetctl nats restore FOLDER --replace`,
  },
  restored: {
    what: "The operators wait for 'fleetctl nats resume'",
    why: [
      "NATS was restored from a backup, which may ask for a release that has been withdrawn since; check that first",
    ],
    command: shell`fleetctl nats resume`,
  },
  resuming: {
    what: "'fleetctl nats resume' has not finished",
    why: ["If it was interrupted, run it again"],
    command: shell`fleetctl nats resume`,
  },
};

function* restoreHoldFindings({ hold }: ControlPlane): Iterable<Finding> {
  if (hold === undefined) return;
  const { command, what, why } = RESTORE_HOLDS[hold.hold];
  yield {
    code: "RestoreHold",
    urgent: true,
    subject: "fleet",
    what,
    why,
    since: undefined,
    next: NOTHING_STARTS,
    command,
  };
}

/**
 * Reports an operator process that is running but on standby.
 *
 * @param down The finding that no operator process is working, if there is one. The new finding copies its urgency
 */
function* standbyFindings({ standby }: ControlPlane, down: Finding | undefined): Iterable<Finding> {
  if (standby === undefined) return;
  yield {
    code: "OperatorStandingBy",
    urgent: down?.urgent ?? false,
    subject: "fleet",
    what: `An operator stands by${down === undefined ? "" : ", and no other is working"}: ${standby.reason}`,
    why: [standby.remedy, ...down?.why ?? []],
    since: standby.since,
    next: down === undefined ? "It does no harm, but do not count on it if the working operators fail" : NOTHING_STARTS,
    command: shell`journalctl -u fleet-operator`,
  };
}

function* fullDiskFindings({ disk }: ControlPlane): Iterable<Finding> {
  if (disk === undefined) return;
  yield {
    code: "ServerDiskFull",
    urgent: true,
    subject: "nats",
    what: "The NATS server cannot write to its disk",
    why: [disk.problem, "Free space on the disk of its store_dir, and then restart NATS"],
    since: disk.since,
    next: "Devices keep running, but changes and reports do not get through",
    command: shell`journalctl -u fleet-nats`,
  };
}

function* unavailableBucketFindings({ buckets }: ControlPlane): Iterable<Finding> {
  if (buckets === undefined) return;
  yield {
    code: "BucketsUnavailable",
    urgent: false,
    subject: "nats",
    what: `The operator cannot create or use ${buckets.unavailable.join(", ")}`,
    why: [
      "The server denies access, or has no room for them",
      "Run this version's 'install.sh --control-plane' or 'fleetctl nats init' to renew its configuration",
    ],
    since: undefined,
    next: "The fleet works, but without what those buckets hold, such as secrets, join tokens or package lists",
    command: shell`fleetctl nats check`,
  };
}

function* oldBackupFindings({ backup }: ControlPlane, nowMs: number): Iterable<Finding> {
  if (backup === undefined) return;
  yield {
    code: "BackupOld",
    urgent: false,
    subject: "nats",
    what: `The daily backup has not succeeded for ${age(nowMs - Date.parse(backup.since))}`,
    why: ["Its log says why; after the repair, run 'systemctl restart fleet-backup.timer fleet-backup'"],
    since: backup.since,
    next: "If the server is lost, so is everything since the last backup",
    command: shell`journalctl -u fleet-backup`,
  };
}

function* heartbeatStorageFindings({ heartbeats }: ControlPlane): Iterable<Finding> {
  if (heartbeats === undefined) return;
  yield {
    code: "HeartbeatsInMemory",
    urgent: false,
    subject: "nats",
    what: "The cluster keeps its heartbeats in memory",
    why: ["Move them to disk once all operators run this version, and while all servers are running"],
    since: undefined,
    next: "If a server restarts while another is down, every device looks offline until all servers are back",
    command: shell`fleetctl nats heartbeats disk`,
  };
}

function* certificateFindings({ certificate }: ControlPlane, nowMs: number): Iterable<Finding> {
  if (certificate === undefined) return;
  const atMs = Date.parse(certificate.expiresAt);
  if (atMs - nowMs >= CREDENTIALS_EXPIRY_WARNING_MS) return;
  const urgent = atMs - nowMs < CREDENTIALS_EXPIRY_URGENT_MS;
  yield {
    code: "ServerCertificateExpires",
    urgent,
    subject: "nats",
    what: `The NATS server's certificate ${atMs <= nowMs ? "has expired" : `expires in ${age(atMs - nowMs)}`}`,
    why: [
      `The chain that ${certificate.server} presents ends at ${certificate.expiresAt}; renew it and reload the server`,
    ],
    since: instantOf(atMs - (urgent ? CREDENTIALS_EXPIRY_URGENT_MS : CREDENTIALS_EXPIRY_WARNING_MS)),
    next: "From then on no device, operator or fleetctl can connect",
    command: shell`fleetctl nats check`,
  };
}

function* rejectedCertificateFindings({ handshake }: ControlPlane): Iterable<Finding> {
  if (handshake === undefined) return;
  yield {
    code: "ServerCertificateRejected",
    urgent: true,
    subject: "nats",
    what: "New connections reject the NATS server's certificate",
    why: [
      `The operator cannot verify ${handshake.server}: ${handshake.problem}`,
      "Install a valid certificate with the same CA and names as before, and reload the server",
    ],
    since: undefined,
    next: "Open connections keep working, but a device or operator that loses its connection cannot return",
    command: shell`fleetctl nats check`,
  };
}

function* replicaFindings({ replicas }: ControlPlane): Iterable<Finding> {
  for (const { bucket, buckets, isOffline, name, since } of replicas?.servers ?? []) {
    const which = buckets === 1 ? `bucket ${bucket}` : `${buckets} buckets, such as ${bucket},`;
    yield {
      code: isOffline ? "ReplicaOffline" : "ReplicaBehind",
      // A server that lags behind is worse than an offline one, because it still answers clients, with outdated data.
      urgent: !isOffline,
      subject: `nats/${name}`,
      what: `Its copy of ${which} ${isOffline ? "is offline" : "does not catch up"}`,
      why: [
        isOffline
          ? "The server is down, stuck or cut off from the others, or its disk is full; restart it, or repair its routes"
          : "Restart this server; a cluster needs nats-server 2.11 or newer, or this can recur at any start",
      ],
      since,
      next: isOffline
        ? "The fleet works, but stops if a majority of the servers is lost"
        : "Devices that read from it may get outdated deployments and intents",
      command: shell`journalctl -u fleet-nats`,
    };
  }
}
