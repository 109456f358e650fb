/**
 * Defines the NATS accounts and their users' permissions, based on `BUCKET_SPECS`. Property names match those in the
 * nats-server configuration file.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { flowControlSubjects } from "../../contracts/flow_control.ts";
import {
  API_PREFIX,
  CONNZ_SUBJECT,
  deviceAccount,
  devicePermissions,
  keySubject,
  READ_ONLY_DELIVERY_PREFIX,
  READ_ONLY_USER,
  RESTORE_HOLD_STREAM,
  streamName,
  type SubjectPermissions,
  USER_INFO_SUBJECT,
} from "../../contracts/subjects.ts";
import { DEVICES_ACCOUNT, FLEET_ACCOUNT, JOINING_ACCOUNT } from "../../fleet/logins/callout_settings.ts";
import { PROGRAM_INBOX_PREFIX } from "../../lib/bus/nats_settings.ts";
import { VIEWER_API_PREFIX } from "../../lib/bus/read_only.ts";
import { kickSubject } from "../../lib/bus/admin/server_connections.ts";

export const ACCOUNTS = {
  fleet: FLEET_ACCOUNT,
  devices: DEVICES_ACCOUNT,
  viewers: "VIEWERS",
  callout: "AUTH",
  joining: JOINING_ACCOUNT,
  system: "SYS",
};

/** The NATS user names of the fleet's own programs. No device id contains `@`, so no device can have one of them. */
export const USERS = {
  operator: "operator@fleet",
  callout: "callout@fleet",
  dashboard: READ_ONLY_USER,
  system: "system@fleet",
};

/** The NATS user with which fleet-callout, which checks devices' logins, accesses the join tokens and device keys. */
export const REGISTRY_USER = "registry@fleet";
/** The NATS user with which fleet-callout disconnects revoked devices. */
export const EVICTOR_USER = "evictor@fleet";

/**
 * A dummy NATS user. Devices log in by signing a nonce, but NATS sends one only if some configured user has a public
 * key (nkey). Nobody can log in as this user: its private key was discarded, and the auth callout would still have to
 * approve.
 */
export const NONCE_USER = {
  nkey: "UCXVMKMVIHPFJESXETXEXLQXMH5IOWKNBZIYKSWSXRFLNBJEHP2YN2XJ",
  permissions: { publish: { deny: [">"] }, subscribe: { deny: [">"] } },
};

/** A user who logs in by password. Without permissions, a user may do everything in its account. */
export interface ServerUser {
  readonly user: string;
  readonly password: string;
  readonly permissions?: SubjectPermissions;
}

export interface FleetUsers {
  /** The NATS users for the operator process and for administrators. */
  readonly programs: readonly ServerUser[];
  /** Devices that log in with their id and a password. */
  readonly devices: readonly { readonly deviceId: string; readonly password: string }[];
  readonly viewers?: readonly ServerUser[];
}

type ByKind<T> = { readonly service?: T; readonly stream?: T };

export interface ServerAccount {
  readonly users: readonly (ServerUser | typeof NONCE_USER)[];
  readonly jetstream?: "enabled";
  readonly mappings?: Readonly<Record<string, string>>;
  readonly exports?: readonly (ByKind<string> & { readonly accounts: readonly string[] })[];
  readonly imports?: readonly ByKind<{ readonly account: string; readonly subject: string }>[];
}

export function namedUsers(users: ServerAccount["users"]): ServerUser[] {
  return users.filter((user) => "user" in user);
}

function readSubjects(api: string, bucket: BucketName): string[] {
  const stream = streamName(bucket);
  return [
    `${api}.DIRECT.GET.${stream}.>`,
    // Allows reading from the bucket's leader instead of from any replica. A lagging replica could still show a device
    // in a group that it has left, and so wrongly authorize an upgrade.
    // The operator also needs this subject, together with PURGE, to delete obsolete entries.
    `${api}.STREAM.MSG.GET.${stream}`,
    // A client asks for the stream's info to detect that its server is cut off from the cluster. Without this
    // permission, it would stay on that server.
    `${api}.STREAM.INFO.${stream}`,
    `${api}.CONSUMER.CREATE.${stream}.>`,
    `${api}.CONSUMER.DELETE.${stream}.*`,
    ...flowControlSubjects(stream),
  ];
}

/**
 * Returns the NATS permissions of the operator process. It is not allowed to delete buckets, or to resume a fleet that
 * is paused after a restore from backup.
 */
export function operatorPermissions(): SubjectPermissions {
  const buckets = BUCKET_SPECS.flatMap(({ name }) => [
    ...readSubjects(API_PREFIX, name),
    ...["CREATE", "UPDATE", "PURGE"].map((verb) => `${API_PREFIX}.STREAM.${verb}.${streamName(name)}`),
    keySubject(name, ">"),
  ]);
  return {
    publish: { allow: [USER_INFO_SUBJECT, `${API_PREFIX}.STREAM.INFO.${RESTORE_HOLD_STREAM}`, ...buckets] },
    subscribe: { allow: [`${PROGRAM_INBOX_PREFIX}.>`] },
  };
}

export function registryPermissions(): SubjectPermissions {
  const logins = [...readSubjects(API_PREFIX, BUCKETS.logins), keySubject(BUCKETS.logins, ">")];
  return {
    publish: { allow: [USER_INFO_SUBJECT, `${API_PREFIX}.STREAM.INFO.${RESTORE_HOLD_STREAM}`, ...logins] },
    subscribe: { allow: [`${PROGRAM_INBOX_PREFIX}.>`] },
  };
}

export const EVICTOR_PERMISSIONS: SubjectPermissions = {
  publish: { allow: [USER_INFO_SUBJECT, CONNZ_SUBJECT, kickSubject("*")] },
  subscribe: { allow: [`${PROGRAM_INBOX_PREFIX}.>`] },
};

/**
 * Builds the NATS accounts: one that owns the buckets, one for devices, and one for read-only viewers. They must be
 * separate. Within a single account, a reader could write to a bucket by naming it as a request's reply subject.
 */
export function fleetAccounts({ programs, devices, viewers = [] }: FleetUsers): Record<string, ServerAccount> {
  const forDevices = deviceAccount();
  const forViewers = {
    services: BUCKET_SPECS.flatMap(({ confidential, name }) =>
      confidential ? [] : readSubjects(VIEWER_API_PREFIX, name)
    ),
    streams: [`${READ_ONLY_DELIVERY_PREFIX}.>`],
  };
  const permissions = {
    // NATS rewrites a viewer's subjects before it checks permissions, so this list has the rewritten subjects.
    publish: { allow: [USER_INFO_SUBJECT, ...forViewers.services] },
    subscribe: { allow: [`${PROGRAM_INBOX_PREFIX}.>`, ...forViewers.streams] },
  };
  return {
    [ACCOUNTS.fleet]: {
      jetstream: "enabled",
      users: programs,
      mappings: { ...forDevices.mappings, [`${VIEWER_API_PREFIX}.>`]: `${API_PREFIX}.>` },
      exports: exportsTo({ [ACCOUNTS.devices]: forDevices, [ACCOUNTS.viewers]: forViewers }),
    },
    [ACCOUNTS.devices]: {
      users: devices.map(({ deviceId: user, password }) => ({ user, password, permissions: devicePermissions(user) })),
      imports: importsOf(forDevices),
    },
    [ACCOUNTS.viewers]: {
      users: viewers.map((viewer) => ({ ...viewer, permissions })),
      mappings: { [`${API_PREFIX}.>`]: `${VIEWER_API_PREFIX}.>` },
      imports: importsOf(forViewers),
    },
  };
}

type Shared = Readonly<Record<"services" | "streams", readonly string[]>>;

function exportsTo(importers: Readonly<Record<string, Shared>>) {
  return (["service", "stream"] as const).flatMap((kind) => {
    const subjectsOf = (account: string) => importers[account]?.[`${kind}s`] ?? [];
    const all = Object.keys(importers);
    return Array.from(new Set(all.flatMap(subjectsOf)), (subject) => ({
      [kind]: subject,
      accounts: all.filter((account) => subjectsOf(account).includes(subject)),
    }));
  });
}

function importsOf({ services, streams }: Shared) {
  const account = ACCOUNTS.fleet;
  return [
    ...services.map((subject) => ({ service: { account, subject } })),
    ...streams.map((subject) => ({ stream: { account, subject } })),
  ];
}
