/** Every setting of the earlier release is read: files of all programs with each member in them, and the environment. */
import { assertEquals, assertObjectMatch } from "@std/assert";
import { agentConfig } from "../../agent/config.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { decodeProblems } from "../../testing/decode_problems.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { withRegistryAccess } from "../../fleetctl/artifacts/registry_access.ts";
import { configFileOf, connectionConfig, connectionSettings } from "../../fleetctl/connection/settings.ts";
import { plan } from "../../fleetctl/nats/plan.ts";
import { calloutSettings } from "../../operator/callout/config.ts";
import { operatorConfig } from "../../operator/config.ts";
import { updaterConfig } from "../../updater/config.ts";
import { importFrom, nameOf } from "../../testing/builds/earlier_release.ts";
import { FIRST_RELEASE, LATER_RELEASES, testWithRelease } from "./kept_releases.ts";
import { StoredRelease } from "./stored_release.ts";

type Json = Readonly<Record<string, unknown>>;

const FILES: Readonly<Record<string, Json>> = JSON.parse(
  await Deno.readTextFile(new StoredRelease(nameOf(FIRST_RELEASE)).path("settings.json")),
);
const LOGINS = [
  { user: "device-1", passwordFile: "/p" },
  { tokenFile: "/t" },
  { credentialsFile: "/c" },
  {},
];

for (
  const [name, decoder] of [
    ["agent.json", agentConfig],
    ["updater.json", updaterConfig],
    ["operator.json", operatorConfig],
    ["fleetctl.json", connectionConfig],
  ] as readonly (readonly [string, Decoder<Json>])[]
) {
  Deno.test(`the earlier release's settings are accepted: ${name}`, () => {
    const settings = JSON.stringify(FILES[name]);
    assertEquals(decodeProblems(decoder, JSON.parse(settings)).map(({ message }) => message), []);
    // A Podman that is enabled is one that has settings afterwards.
    const read = JSON.parse(settings, (key, value) => key === "enabled" ? undefined : value);
    assertObjectMatch(decoder(JSON.parse(settings), ""), read);
  });
}

/** Where a file that fits the earlier schema may not fit today's. */
function* narrowed(earlier: Schema, today: Schema | undefined, path: string): Iterable<string> {
  if (today === undefined || today.type !== earlier.type) return yield path;
  const isLower = (key: "maximum" | "maxItems" | "maxLength") => (today[key] ?? Infinity) < (earlier[key] ?? Infinity);
  const isHigher = (key: "minimum" | "minItems" | "minLength") => (today[key] ?? 0) > (earlier[key] ?? 0);
  if ((["maximum", "maxItems", "maxLength"] as const).some(isLower)) yield path;
  if ((["minimum", "minItems", "minLength"] as const).some(isHigher)) yield path;
  for (const value of earlier.enum ?? []) if (today.enum?.includes(value) === false) yield `${path}=${value}`;
  for (const name of today.required ?? []) if (!earlier.required?.includes(name)) yield `${path}.${name}`;
  if (earlier.items !== undefined) yield* narrowed(earlier.items, today.items, `${path}[]`);
  for (const [name, schema] of Object.entries(earlier.properties ?? {})) {
    yield* narrowed(schema, today.properties?.[name], `${path}.${name}`);
  }
}

testWithRelease("no setting is removed, newly required or more restricted", async (release) => {
  const earlierSchemas = await importFrom(release, "contracts/schema.ts", "contracts/core/schema.ts");
  for (
    const [decoder, module, name] of [
      [agentConfig, "agent/config.ts", "agentConfig"],
      [updaterConfig, "updater/config.ts", "updaterConfig"],
      [operatorConfig, "operator/config.ts", "operatorConfig"],
      [calloutSettings, "operator/callout/config.ts", "calloutSettings"],
      [connectionConfig, "fleetctl/connection/settings.ts", "connectionConfig"],
      [plan, "fleetctl/nats/plan.ts", "plan"],
    ] as const
  ) {
    const earlier: Schema = earlierSchemas.schemaOf((await importFrom(release, module))[name]);
    assertEquals(earlier.type, "object", name);
    assertEquals([...narrowed(earlier, schemaOf(decoder), name)], []);
  }
}, { only: LATER_RELEASES });

Deno.test("each NATS login method of the earlier release is accepted", () => {
  for (const login of LOGINS) {
    const nats = { servers: ["tls://a"], ...login };
    assertObjectMatch(agentConfig({ deviceId: "device-1", nats }, "").nats, nats);
    assertObjectMatch(operatorConfig({ nats }, "").nats, nats);
  }
});

Deno.test("the earlier release's fleetctl variables are accepted", async () => {
  const settings = (environment: Readonly<Record<string, string>>) =>
    connectionSettings({ servers: [] }, (name) => environment[name], null);
  const byPassword = settings({
    FLEETCTL_SERVERS: "tls://a, nats://b:4222",
    FLEETCTL_USER: "me",
    FLEETCTL_PASSWORD_FILE: "/p",
    FLEETCTL_CA_FILE: "/ca",
  });
  assertObjectMatch(byPassword, {
    servers: ["tls://a", "nats://b:4222"],
    auth: { kind: "password", user: "me", password: { file: "/p" } },
    caFile: "/ca",
  });
  assertEquals(settings({ FLEETCTL_TOKEN_FILE: "/t" }).auth, { kind: "token", token: { file: "/t" } });
  assertEquals(settings({ FLEETCTL_CREDS_FILE: "/c" }).auth, { kind: "credentials", credentials: { file: "/c" } });
  assertEquals(configFileOf({ servers: [] }, (name) => name === "FLEETCTL_CONFIG" ? "/f" : undefined), "/f");

  const directory = await Deno.makeTempDir();
  try {
    const host = "registry.example";
    const [passwordFile, authFile] = [`${directory}/password`, `${directory}/auth.json`];
    await Deno.writeTextFile(passwordFile, "secret\n", { mode: 0o600 });
    const auths = { [host]: { auth: btoa("ci:secret") } };
    await Deno.writeTextFile(authFile, JSON.stringify({ auths }), { mode: 0o600 });
    const login = { user: "ci", password: "secret" };
    for (
      const variables of [
        { FLEETCTL_REGISTRY_USER: "ci", FLEETCTL_REGISTRY_PASSWORD_FILE: passwordFile },
        { FLEETCTL_REGISTRY_USER: "ci", FLEETCTL_REGISTRY_PASSWORD: "secret" },
        { FLEETCTL_REGISTRY_AUTH_FILE: authFile },
      ]
    ) {
      const environment: Readonly<Record<string, string>> = { ...variables, FLEETCTL_REGISTRY_CA_FILE: "/ca" };
      const access = await withRegistryAccess({}, (name) => environment[name], host, (used) => Promise.resolve(used));
      assertObjectMatch(access, { caFile: "/ca", login });
    }
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
