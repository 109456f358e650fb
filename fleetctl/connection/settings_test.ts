import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { inTempDir } from "../../testing/temp_files.ts";
import {
  configFileOf,
  type ConnectionConfig,
  type ConnectionFlags,
  connectionSettings,
  passwordOwner,
  resolveConnection,
} from "./settings.ts";

function settings(
  flags: Partial<ConnectionFlags> = {},
  environment: Record<string, string> = {},
  config: ConnectionConfig | null = null,
) {
  return connectionSettings({ servers: [], ...flags }, (name) => environment[name], config);
}

function problem(...args: Parameters<typeof settings>): string {
  const error = assertThrows(() => settings(...args), FleetError);
  assertEquals(error.code, "E_USAGE");
  return error.message;
}

Deno.test("connectionSettings() has a default for a fleet on one machine", () => {
  assertEquals(settings(), {
    servers: ["nats://127.0.0.1:4222"],
    serversFrom: "the default",
    auth: { kind: "none" },
    timeoutMs: 15_000,
  });
});

Deno.test("connectionSettings() prefers options to variables to the file", () => {
  const environment = { FLEETCTL_SERVERS: "nats://b,tls://c:1", FLEETCTL_CA_FILE: "/b" };
  const config = { servers: ["nats://d"], caFile: "/d" };
  assertEquals(settings({ servers: ["a"], caFile: "/a" }, environment, config).servers, ["nats://a"]);
  assertEquals(settings({ caFile: "/a" }, environment, config).caFile, "/a");
  const second = settings({}, environment, config);
  assertEquals([second.servers, second.serversFrom, second.caFile], [
    ["nats://b", "tls://c:1"],
    "FLEETCTL_SERVERS",
    "/b",
  ]);
  const third = settings({}, { FLEETCTL_SERVERS: "" }, config);
  assertEquals([third.servers, third.serversFrom, third.caFile], [["nats://d"], "the configuration file", "/d"]);
  assertEquals(settings({ timeoutSeconds: 3 }).timeoutMs, 3_000);
});

Deno.test("connectionSettings() takes the login method from one source", () => {
  const environment = { FLEETCTL_USER: "u", FLEETCTL_PASSWORD_FILE: "/p" };
  assertEquals(settings({}, environment).auth, { kind: "password", user: "u", password: { file: "/p" } });
  assertEquals(settings({ user: "me" }, environment).auth, { kind: "password", user: "me", password: { file: "/p" } });
  assertEquals(settings({ tokenFile: "/t" }, environment).auth, { kind: "token", token: { file: "/t" } });
  const config = { credentialsFile: "/c" };
  assertEquals(settings({}, {}, config).auth, { kind: "credentials", credentials: { file: "/c" } });
  assertEquals(settings({}, environment, config).auth.kind, "password");
});

Deno.test("connectionSettings() rejects contradictory settings, and says what to use", () => {
  assertEquals(problem({ user: "u" }), "--user requires a password: add --password-file");
  assertEquals(problem({}, { FLEETCTL_PASSWORD_FILE: "/p" }), "FLEETCTL_PASSWORD_FILE requires a user: add --user");
  assertEquals(
    problem({ tokenFile: "/t", credentialsFile: "/c" }),
    "--token-file and --creds-file cannot be used together",
  );
});

Deno.test("connectionSettings() rejects invalid URLs, without quoting their secrets", () => {
  assertEquals(problem({ servers: ["http://a"] }), "--server: expected nats://, tls:// or wss://, got http://");
  assertEquals(problem({ servers: ["nats://a b:c"] }), "--server: expected a NATS URL such as nats://127.0.0.1:4222");
  assertEquals(problem({ servers: [","] }), "--server: expected 1 to 16 servers, got 0");
  const secret = problem({}, { FLEETCTL_SERVERS: "nats://me:secret@a" });
  assertEquals(secret.includes("secret"), false);
  assertEquals(secret.startsWith("FLEETCTL_SERVERS: must not contain a user or password"), true);
  const many = (count: number) => Array.from({ length: count }, (_, index) => `h${index}`);
  assertEquals(settings({ servers: many(15) }).servers.length, 15);
  assertEquals(settings({ servers: many(16) }).servers.length, 16);
  assertEquals(problem({ servers: many(17) }), "--server: expected 1 to 16 servers, got 17");
});

Deno.test("configFileOf() prefers the option", () => {
  assertEquals(configFileOf({ servers: [], configFile: "a" }, () => "b"), "a");
  assertEquals(configFileOf({ servers: [] }, (name) => name === "FLEETCTL_CONFIG" ? "b" : undefined), "b");
  assertEquals(configFileOf({ servers: [] }, () => undefined), undefined);
});

Deno.test("resolveConnection() uses the administrator's file only without any settings, and picks no person", () =>
  inTempDir(async (dir) => {
    const addAdmin = async (name: string) => {
      await Deno.mkdir(`${dir}/admins/${name}`, { recursive: true });
      await Deno.writeTextFile(`${dir}/admins/${name}/fleetctl.json`, JSON.stringify({ servers: [`tls://${name}`] }));
    };
    const resolved = (variables: Record<string, string> = {}) =>
      resolveConnection({ servers: [] }, (name) => variables[name], dir);
    await addAdmin("ada");
    assertEquals((await resolved()).servers, ["tls://ada"]);
    assertEquals((await resolved({ FLEETCTL_SERVERS: "tls://other" })).servers, ["tls://other"]);
    for (const variable of ["FLEETCTL_CA_FILE", "FLEETCTL_TOKEN_FILE"]) {
      assertEquals((await resolved({ [variable]: "/dev/null" })).serversFrom, "the default");
    }
    await addAdmin("ops");
    assertEquals((await resolved()).unusedConfig, `${dir}/admins/NAME/fleetctl.json`);
    await addAdmin("admin");
    assertEquals((await resolved()).servers, ["tls://admin"]);
  }));

Deno.test("a password belongs to the user of its own source, or of a stronger one", () =>
  inTempDir(async (dir) => {
    const configFile = `${dir}/fleetctl.json`;
    const owner = async (config: object, flags: Partial<ConnectionFlags>, environment: Record<string, string> = {}) => {
      await Deno.writeTextFile(configFile, JSON.stringify(config));
      return await passwordOwner({ servers: [], configFile, ...flags }, (name) => environment[name]);
    };
    const admin = { user: "admin", passwordFile: "p" };
    assertEquals(await owner(admin, {}), { user: "admin" });
    assertEquals(await owner(admin, { user: "other" }), { user: "other" });
    assertEquals(await owner({ passwordFile: "p" }, {}), { user: undefined });
    assertEquals(await owner(admin, {}, { FLEETCTL_PASSWORD_FILE: "q" }), { user: undefined });
    assertEquals(await owner({}, { passwordFile: "q" }, { FLEETCTL_USER: "admin" }), { user: undefined });
    assertEquals(await owner(admin, { tokenFile: "t" }), null);
    assertEquals(await owner({}, {}), null);
  }));
