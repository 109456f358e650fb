/**
 * Compares what a server reports about itself with its generated configuration. Each difference is one line.
 *
 * @module
 */
import { partialList } from "../../../fleet/display/format.ts";
import { isOlderVersion } from "../../../lib/bus/nats_core.ts";
import { ACCOUNTS, type ServerAccount, type ServerUser } from "../accounts.ts";
import type { ServerConfig } from "../server_config.ts";

/** The settings that NATS reports for a `VARZ` monitoring request. It omits values that are false or 0. */
export interface ReportedSettings {
  readonly max_connections?: number;
  readonly max_control_line?: number;
  /** The write deadline, in ns. */
  readonly write_deadline?: number;
  readonly auth_timeout?: number;
  readonly tls_timeout?: number;
  readonly tls_required?: boolean;
  readonly websocket?: { readonly port?: number; readonly no_tls?: boolean };
  readonly cluster?: { readonly name?: string; readonly tls_verify?: boolean };
  readonly remotes?: number;
  readonly jetstream?: {
    readonly config?: { max_memory?: number; max_storage?: number; sync_always?: boolean; sync_interval?: number };
  };
}

/** What NATS reports about one account for an `ACCOUNTZ` monitoring request. */
export interface ReportedAccount {
  readonly jetstream_enabled?: boolean;
  readonly mappings?: Readonly<Record<string, readonly { readonly subject: string }[]>>;
  readonly imports?: readonly { readonly subject: string; readonly account: string }[];
}

/** What NATS reports about the logged-in user for a `USER.INFO` request. */
export interface ReportedUser {
  readonly account?: string;
  readonly permissions?: Partial<Record<"publish" | "subscribe", { readonly allow?: readonly string[] } | null>>;
}

const EXAMPLES_MAX = 3;

/** The first nats-server version on which each feature works, and what goes wrong in earlier versions. */
const MINIMUM_VERSIONS = {
  // Before 2.10.4, nats-server encrypts its requests to the auth callout with the wrong key (CVE-2023-46129).
  callout: ["2.10.4", "admits no device with a token"],
  // In 2.10.23 to 2.10.29, the server's `setSystemAccount` races with the goroutine that sends Raft messages. A server
  // that loses this race accepts clients, but stays behind until it is restarted. No setting avoids that.
  cluster: ["2.11.0", "can leave a cluster's replicas behind for good"],
} as const;

export function versionDifferences(version: string | undefined, feature: keyof typeof MINIMUM_VERSIONS): string[] {
  const [minimum, fault] = MINIMUM_VERSIONS[feature];
  if (version === undefined || !isOlderVersion(version, minimum)) return [];
  return [`nats-server ${version} ${fault}; upgrade it to ${minimum} or newer`];
}

function checkEqual(name: string, have: unknown, want: unknown): string[] {
  return have === want ? [] : [`${name} is ${have ?? "not set"}, expected ${want ?? "none"}`];
}

function checkAtLeast(name: string, have: number | undefined, want: number): string[] {
  return (have ?? 0) >= want ? [] : [`${name} is ${have ?? 0}, expected at least ${want}`];
}

function checkSameSet(name: string, have: readonly string[], want: readonly string[]): string[] {
  const line = (verb: string, all: readonly string[], known: readonly string[]) => {
    const rest = all.filter((item) => !known.includes(item)).sort();
    return rest.length === 0 ? [] : [`${name} ${verb} ${partialList(rest.slice(0, EXAMPLES_MAX), rest.length)}`];
  };
  return [...line("lack", want, have), ...line("must not include", have, want)];
}

/** Compares a server's settings with the wanted ones. A higher limit or a more frequent sync is accepted. */
export function settingDifferences(have: ReportedSettings, want: ServerConfig): string[] {
  const store = have.jetstream?.config ?? {};
  const syncS = (store.sync_interval ?? Infinity) / 1e9;
  const syncsEnough = store.sync_always || syncS <= parseInt(want.jetstream.sync_interval);
  return [
    ...checkEqual("tls", have.tls_required ? "required" : "optional", "required"),
    ...checkAtLeast("tls.timeout", have.tls_timeout, want.tls.timeout),
    ...checkEqual("websocket.port", have.websocket?.port?.toString(), want.websocket?.listen.replace(/.*:/, "")),
    ...checkEqual("websocket.no_tls", have.websocket?.no_tls, undefined),
    ...checkAtLeast("authorization.timeout", have.auth_timeout, want.authorization.timeout),
    ...checkAtLeast("max_connections", have.max_connections, want.max_connections),
    ...checkAtLeast("max_control_line", have.max_control_line, want.max_control_line),
    ...checkAtLeast("write_deadline in seconds", (have.write_deadline ?? 0) / 1e9, parseInt(want.write_deadline)),
    ...have.jetstream?.config === undefined ? checkEqual("jetstream", "disabled", "enabled") : [
      ...checkAtLeast("jetstream.max_file_store", store.max_storage, want.jetstream.max_file_store),
      ...checkAtLeast("jetstream.max_memory_store", store.max_memory, want.jetstream.max_memory_store),
      ...syncsEnough ? [] : checkEqual("jetstream.sync_interval", `${syncS}s`, want.jetstream.sync_interval),
    ],
    ...checkEqual("cluster.name", have.cluster?.name, want.cluster?.name),
    ...checkEqual("cluster.tls.verify", have.cluster?.tls_verify, want.cluster?.tls.verify),
    ...checkAtLeast("the number of connected peers", have.remotes, want.cluster?.routes.length ?? 0),
  ];
}

/**
 * Compares an account with the wanted one. Exports need no check: a server refuses an import without its export, and an
 * export without an import has no effect.
 */
export function accountDifferences(name: string, have: ReportedAccount, want: ServerAccount): string[] {
  // Ignore imports from the system account, because the server adds them by itself.
  const imports = (have.imports ?? []).filter(({ account }) => account !== ACCOUNTS.system);
  return [
    ...checkEqual(`accounts.${name}.jetstream`, have.jetstream_enabled ? "enabled" : undefined, want.jetstream),
    ...checkSameSet(
      `accounts.${name}.imports`,
      imports.map(({ subject }) => subject),
      (want.imports ?? []).flatMap(({ service, stream }) => (service ?? stream)?.subject ?? []),
    ),
    ...checkSameSet(
      `accounts.${name}.mappings`,
      Object.entries(have.mappings ?? {}).flatMap(([from, all]) => all.map(({ subject }) => `${from} to ${subject}`)),
      Object.entries(want.mappings ?? {}).map(([from, to]) => `${from} to ${to}`),
    ),
  ];
}

export function userDifferences(have: ReportedUser, account: string, { user, permissions }: ServerUser): string[] {
  return [
    ...checkEqual(`the account of ${user}`, have.account, account),
    ...(["publish", "subscribe"] as const).flatMap((verb) =>
      checkSameSet(
        `the ${verb} permissions of ${user}`,
        have.permissions?.[verb]?.allow ?? [">"],
        permissions?.[verb].allow ?? [">"],
      )
    ),
  ];
}
