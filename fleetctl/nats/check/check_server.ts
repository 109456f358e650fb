/**
 * Asks a running NATS server how it is configured, and changes nothing. It logs in with the credentials that `fleetctl
 * nats init` generated.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { USER_INFO_SUBJECT } from "../../../contracts/subjects.ts";
import type { EncryptionKey } from "../../../lib/bus/admin/callout_keys.ts";
import type { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import { ACCOUNTS, namedUsers, USERS } from "../accounts.ts";
import {
  accountDifferences,
  type ReportedAccount,
  type ReportedSettings,
  type ReportedUser,
  settingDifferences,
  userDifferences,
  versionDifferences,
} from "./differences.ts";
import type { ServerConfig } from "../server_config.ts";

const CALLOUT_SUBJECT = "$SYS.REQ.USER.AUTH";

export type CheckedLogin = Pick<BusOptions, "auth" | "deviceId">;

interface ServerCheck {
  readonly want: ServerConfig;
  readonly encryptionKey: EncryptionKey;
  readonly connect: (login: CheckedLogin) => Promise<NatsBus>;
}

/** Compares a running server with its generated configuration, and returns one line per difference. */
export async function checkServer(check: ServerCheck): Promise<string[]> {
  const lines: string[] = [];
  for (const [account, { users }] of Object.entries(check.want.accounts)) {
    // Only one device's login is checked, because there may be thousands.
    for (const login of namedUsers(account === ACCOUNTS.devices ? users.slice(0, 1) : users)) {
      const auth = { kind: "password", user: login.user, password: { value: login.password } } as const;
      const bus = await tryLogin(check, account === ACCOUNTS.devices ? { auth, deviceId: login.user } : { auth });
      if (bus === null) {
        lines.push(`${login.user} cannot log in${login.user === USERS.system ? ", so the settings are unknown" : ""}`);
        continue;
      }
      try {
        const { data } = await bus.core.apiCall(USER_INFO_SUBJECT, null, `read the permissions of ${login.user}`);
        const user = data as ReportedUser;
        lines.push(...userDifferences(user, account, login));
        if (user.account !== account) continue;
        if (login.user === USERS.system) lines.push(...await checkSettings(bus, check.want));
        if (account === ACCOUNTS.callout) lines.push(...await checkUnknownClient(bus, check));
      } catch (error) {
        if (!isFleetError(error)) throw error;
        lines.push(errorText(error));
      } finally {
        await bus.close();
      }
    }
  }
  return lines;
}

/**
 * Checks that an address leads to this fleet, by logging in. It compares no settings, because behind a reverse proxy
 * each connection might reach a different server.
 *
 * @throws {FleetError} `E_BUS_*` if it cannot be reached
 */
export async function checkLogin(check: ServerCheck): Promise<string[]> {
  const [{ user = "", password = "" } = {}] = namedUsers(check.want.accounts[ACCOUNTS.viewers]?.users ?? []);
  const bus = await tryLogin(check, { auth: { kind: "password", user, password: { value: password } } });
  await bus?.close();
  return bus === null ? [`${user} cannot log in`] : [];
}

function tryLogin({ connect }: ServerCheck, login: CheckedLogin): Promise<NatsBus | null> {
  return connect(login).catch((error) => isFleetError(error, "E_BUS_AUTH") ? null : Promise.reject(error));
}

async function checkSettings({ core }: NatsBus, want: ServerConfig): Promise<string[]> {
  const ask = async <T>(page: string, body: object | null) => {
    const subject = `$SYS.REQ.SERVER.${core.connection.info?.server_id}.${page}`;
    return (await core.apiCall(subject, body, `read the server's ${page}`)).data as T;
  };
  const lines = settingDifferences(await ask<ReportedSettings>("VARZ", null), want);
  if (want.cluster) lines.push(...versionDifferences(core.connection.info?.version, "cluster"));
  const { accounts } = await ask<{ accounts: string[] }>("ACCOUNTZ", null);
  for (const [account, wanted] of Object.entries(want.accounts)) {
    if (account === ACCOUNTS.system) continue;
    const have = accounts.includes(account) && await ask<{ account_detail: ReportedAccount }>("ACCOUNTZ", { account });
    lines.push(...have ? accountDifferences(account, have.account_detail, wanted) : [`accounts.${account} is missing`]);
  }
  return lines;
}

/**
 * Checks the server's `auth_callout` setting, which makes NATS ask an external service to approve logins. NATS does not
 * report this setting. So this function connects without credentials, and inspects the approval request that NATS
 * sends.
 */
async function checkUnknownClient({ core }: NatsBus, check: ServerCheck): Promise<string[]> {
  const want = check.want.authorization.auth_callout;
  const tooOld = want === undefined ? [] : versionDifferences(core.connection.info?.version, "callout");
  if (tooOld.length > 0) return tooOld;
  let problems: string[] | undefined;
  let judged = false;
  const serverId = core.connection.info?.server_id ?? "";
  core.requireConnected("listen beside the auth callout");
  const answers = core.connection.subscribe("$SYS._INBOX.>", { callback: () => {} });
  core.connection.subscribe(CALLOUT_SUBJECT, {
    callback: (error, message) => {
      if (error !== null || judged) return;
      const peer = message.headers?.get("Nats-Server-Xkey");
      const request = peer ? check.encryptionKey.open(message.data, peer) : null;
      if (request === null) {
        problems = [`auth_callout.xkey is ${peer ? "another key" : "not set"}, expected ${want?.xkey}`];
        return;
      }
      const [, payload = ""] = Buffer.from(request).toString().split(".");
      const { iss, sub } = JSON.parse(Buffer.from(payload, "base64url").toString());
      // Ignores the login requests that come from the cluster's other servers.
      if (iss !== serverId) return;
      judged = true;
      problems = sub === want?.issuer ? [] : [`auth_callout.issuer is ${sub}, expected ${want?.issuer}`];
    },
  });
  const flush = () => core.flush(core.options.bounds.requestTimeoutMs);
  await flush();
  const admitted = await tryLogin(check, { auth: { kind: "none" } });
  await admitted?.close();
  await flush();
  if (admitted !== null) return ["a client without credentials can log in"];
  if (want === undefined) return problems === undefined ? [] : ["auth_callout is set, expected none"];
  if (problems === undefined) return ["auth_callout is not set, so no device can log in with a token"];
  if (!core.gotNonce) problems.push("the server sends no nonce, so no device can log in with a key");
  return problems.length > 0 || answers.getReceived() > 0 ? problems : ["no auth callout answers; start fleet-callout"];
}
