import { assertEquals } from "@std/assert";
import { decodeProblems } from "../testing/decode_problems.ts";
import { natsSecretFiles } from "../lib/bus/nats_settings.ts";
import { type AgentBounds, agentConfig, DEFAULT_BOUNDS } from "./config.ts";

const NATS = { servers: ["tls://nats.example:4222"] };
const MINIMAL = { deviceId: "device-1", nats: NATS };
const problems = (value: unknown) => decodeProblems(agentConfig, value).map(({ message }) => message);
const natsProblems = (nats: Record<string, unknown>) => problems({ ...MINIMAL, nats: { ...NATS, ...nats } });

Deno.test("agentConfig fills in its defaults", () => {
  const config = agentConfig(MINIMAL, "");
  assertEquals(config.bounds, DEFAULT_BOUNDS);
  assertEquals(config.logLevel, "info");
  assertEquals(config.paths.agentLock, "/var/lib/harmony-fleet/agent/agent.lock");
  assertEquals(natsSecretFiles(config.nats), []);
});

Deno.test("agentConfig prefixes all managed paths with the root", () => {
  const { paths } = agentConfig({ ...MINIMAL, root: "/srv/device" }, "");
  assertEquals(Object.values(paths).every((path) => path.startsWith("/srv/device/")), true);
});

Deno.test("agentConfig names every error at once", () => {
  const value = {
    deviceId: "Device_1",
    nats: { servers: [], passwordFile: "relative", port: 1 },
    podman: { enabled: true, socket: "podman.sock" },
    logLevel: "loud",
    bounds: { natsRetryWindowMs: 180_001 },
    extra: true,
  };
  assertEquals(problems(value), [
    "deviceId: is not a device id (lower-case letters, digits and inner hyphens)",
    "nats.servers: has 0 items, at least 1",
    "nats.passwordFile: is not an absolute path",
    "podman.socket: is not an absolute path",
    'logLevel: is "loud", must be one of debug, info, warn, error',
    "bounds.natsRetryWindowMs: is 180001, must be from 1 to 180000",
    "nats.port: is unknown, expected one of servers, user, passwordFile, tokenFile, credentialsFile, caFile",
    "extra: is unknown, expected one of deviceId, join, nats, identity, root, podman, logs, logLevel, bounds",
  ]);
});

Deno.test("agentConfig takes either a device id, or a fleet to join without another login", () => {
  const joins = { join: { fleetId: "0".repeat(32) }, nats: NATS };
  assertEquals(agentConfig(joins, "").join, joins.join);
  assertEquals(problems({ nats: NATS }), ["deviceId: is missing"]);
  const either = "join: gives the device its id and its login; remove either it or";
  assertEquals(problems({ ...joins, deviceId: "a" }), [`${either} deviceId`]);
  assertEquals(problems({ ...joins, nats: { ...NATS, tokenFile: "/t" } }), [`${either} nats.tokenFile`]);
});

Deno.test("agentConfig manages workloads only when Podman is enabled", () => {
  assertEquals(agentConfig(MINIMAL, "").podman, null);
  assertEquals(agentConfig({ ...MINIMAL, podman: { enabled: false, socket: "/run/p.sock" } }, "").podman, null);
  assertEquals(agentConfig({ ...MINIMAL, podman: { enabled: true } }, "").podman, {
    socket: undefined,
    logMaxBytes: 10_485_760,
    registryAuthFile: undefined,
    unusedImages: 2,
  });
  const settings = {
    socket: "/run/podman/podman.sock",
    logMaxBytes: 65_536,
    registryAuthFile: "/a.json",
    unusedImages: 0,
  };
  assertEquals(agentConfig({ ...MINIMAL, podman: { enabled: true, ...settings } }, "").podman, settings);
  const small = { ...MINIMAL, podman: { enabled: true, logMaxBytes: 65_535 } };
  assertEquals(problems(small), ["podman.logMaxBytes: is 65535, must be from 65536 to 9007199254740991"]);
});

Deno.test("agentConfig accepts one complete login, or none", () => {
  assertEquals(natsProblems({ user: "u", passwordFile: "/p" }), []);
  assertEquals(natsProblems({ tokenFile: "/t" }), []);
  assertEquals(natsProblems({ credentialsFile: "/c", caFile: "/ca" }), []);
  const half = ["nats.user: must be set together with passwordFile"];
  assertEquals(natsProblems({ user: "u" }), half);
  assertEquals(natsProblems({ passwordFile: "/p" }), half);
  const more = ["nats: has more than one login; use either user with passwordFile, tokenFile or credentialsFile"];
  assertEquals(natsProblems({ user: "u", passwordFile: "/p", tokenFile: "/t" }), more);
  assertEquals(natsProblems({ credentialsFile: "/c", tokenFile: "/t" }), more);
  assertEquals(natsProblems({ user: "", passwordFile: "/p" }), [
    "nats.user: must be a user name of 1 to 128 characters",
  ]);
});

Deno.test("agentConfig rejects credentials in a URL without echoing them", () => {
  for (const url of ["nats://u:secret@host:4222", "http://host", "host:4222", "nats://host/path", ""]) {
    const [problem = ""] = natsProblems({ servers: [url] });
    assertEquals(problem.startsWith("nats.servers[0]: "), true, problem);
    assertEquals(problem.includes("secret"), false);
  }
  assertEquals(natsProblems({ servers: ["nats://127.0.0.1:4222", "tls://[::1]:4222", "nats://host"] }), []);
});

Deno.test("agentConfig names the files of a login", () => {
  const config = agentConfig({ ...MINIMAL, nats: { ...NATS, user: "u", passwordFile: "/p" } }, "");
  assertEquals(natsSecretFiles(config.nats), [{ field: "nats.passwordFile", path: "/p" }]);
});

for (const [name, limitMs] of Object.entries(DEFAULT_BOUNDS)) {
  Deno.test(`agentConfig lets bounds.${name} be lowered to 1 and never raised above ${limitMs}`, () => {
    const read = (value: number) => problems({ ...MINIMAL, bounds: { [name]: value } });
    for (const value of [1, limitMs - 1, limitMs]) {
      assertEquals(read(value), []);
      const { bounds } = agentConfig({ ...MINIMAL, bounds: { [name]: value } }, "");
      assertEquals(bounds[name as keyof AgentBounds], value);
    }
    for (const value of [0, limitMs + 1]) {
      assertEquals(read(value), [`bounds.${name}: is ${value}, must be from 1 to ${limitMs}`]);
    }
  });
}
