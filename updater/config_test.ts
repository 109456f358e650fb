import { assertEquals, assertThrows } from "@std/assert";
import { decodeProblems } from "../testing/decode_problems.ts";
import { FleetError } from "../contracts/core/errors.ts";
import {
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
  PROBE_TIMEOUT_MS,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  SOCKET_READ_TIMEOUT_MS,
} from "../contracts/core/limits.ts";
import {
  ACCOUNT_NAME_MAX_CHARS,
  groupId,
  ROLLBACK_RETRY_MAX_MS,
  ROLLBACK_RETRY_MIN_MS,
  updaterConfig,
  userIds,
} from "./config.ts";
import { SERVICE_RESTART_DELAY_MS } from "./services/service_manager.ts";

const MINIMAL = { deviceId: "device-1", services: { kind: "process" } };
const problems = (value: unknown) => decodeProblems(updaterConfig, value).map(({ message }) => message);

/** Every bound with the limit that it must not pass. */
const BOUNDS = {
  connectTimeoutMs: HTTPS_CONNECT_TIMEOUT_MS,
  requestTimeoutMs: HTTPS_REQUEST_TIMEOUT_MS,
  probeTimeoutMs: PROBE_TIMEOUT_MS,
  stopTimeoutMs: SERVICE_STOP_TIMEOUT_MS,
  startTimeoutMs: SERVICE_START_TIMEOUT_MS,
  restartDelayMs: SERVICE_RESTART_DELAY_MS,
  rollbackRetryMinMs: ROLLBACK_RETRY_MIN_MS,
  rollbackRetryMaxMs: ROLLBACK_RETRY_MAX_MS,
  socketReadTimeoutMs: SOCKET_READ_TIMEOUT_MS,
};

Deno.test("updaterConfig requires only a device and its service manager", () => {
  assertEquals(problems(MINIMAL), []);
  assertEquals(problems({ ...MINIMAL, services: { kind: "systemd" }, bounds: BOUNDS }), []);
});

Deno.test("updaterConfig names every error at once", () => {
  const value = {
    deviceId: "Device_1",
    services: { kind: "sysv" },
    agentUser: "Fleet Agent",
    tls: { caFile: "relative.pem" },
    bounds: { stopTimeoutMs: 60_001 },
  };
  assertEquals(problems(value), [
    "deviceId: is not a device id (lower-case letters, digits and inner hyphens)",
    'services.kind: is "sysv", must be one of systemd, process',
    "agentUser: is not a user or group name",
    "tls.caFile: is not an absolute path",
    "bounds.stopTimeoutMs: is 60001, must be from 1 to 60000",
  ]);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`updaterConfig applies its limit to account names of ${ACCOUNT_NAME_MAX_CHARS + extra} characters`, () => {
    const name = "u".repeat(ACCOUNT_NAME_MAX_CHARS + extra);
    assertEquals(problems({ ...MINIMAL, agentUser: name, socketGroup: name }).length, extra > 0 ? 2 : 0);
  });
}

for (const [name, limitMs] of Object.entries(BOUNDS)) {
  Deno.test(`updaterConfig lets bounds.${name} be lowered to 1 and never raised above ${limitMs}`, () => {
    const read = (value: number) => problems({ ...MINIMAL, bounds: { [name]: value } });
    for (const value of [1, limitMs - 1, limitMs]) assertEquals(read(value), []);
    for (const value of [0, limitMs + 1]) {
      assertEquals(read(value), [`bounds.${name}: is ${value}, must be from 1 to ${limitMs}`]);
    }
  });
}

const PASSWD = "root:x:0:0:root:/root:/bin/bash\nfleet-agent:x:990:991::/nonexistent:/usr/sbin/nologin\nbroken:x:a:b\n";
const GROUP = "root:x:0:\nfleet-agent:x:991:\n";

Deno.test("userIds() and groupId() resolve a name to its IDs", () => {
  assertEquals(userIds(PASSWD, "fleet-agent"), { uid: 990, gid: 991 });
  assertEquals(groupId(GROUP, "fleet-agent"), 991);
});

Deno.test("userIds() and groupId() name a missing account", () => {
  assertThrows(() => userIds(PASSWD, "fleet"), FleetError, "user fleet");
  assertThrows(() => userIds(PASSWD, "broken"), FleetError, "user broken");
  assertThrows(() => groupId(GROUP, "wheel"), FleetError, "group wheel");
});
