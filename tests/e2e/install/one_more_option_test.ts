import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import { agentConfig } from "../../../agent/config.ts";
import { updaterConfig } from "../../../updater/config.ts";
import { InstallSandbox } from "./install_sandbox.ts";

const CONFIG = "/etc/harmony-fleet";
const TOKEN = "/var/lib/harmony-fleet/agent/join-token";
const SERVERS = ["tls://[2001:db8::1]:4222"];
const OWN_ID = ["--device-id=device-1", `--nats-server=${SERVERS[0]}`];
const JOIN = { schema: 1, servers: SERVERS, fleetId: "f".repeat(32), token: `0123abcd.${"5".repeat(64)}` };

/** An image, because it takes the same options as a running device in half the time. */
async function image(world: InstallSandbox, places?: string[]) {
  const release = await world.release("1.0.0", places);
  const ca = "-----BEGIN CERTIFICATE-----\nab\n-----END CERTIFICATE-----\n";
  await world.write(world.path("join.json"), JSON.stringify({ ...JOIN, ca }));
  await world.write(world.path("key"), '{"userId":"1"}');
  const path = (name: string) => world.device(`${CONFIG}/${name}.json`);
  const read = (name: string) => JSON.parse(Deno.readTextFileSync(path(name)));
  const run = (...args: string[]) => world.run(["--root", world.root, "--from", release, ...args]);
  /** Returns both documents, which the programs must accept. */
  async function change(...args: string[]) {
    const { code, err } = await run(...args);
    assertEquals(code, 0, err);
    const [agent, updater] = [read("agent"), read("updater")];
    agentConfig(agent, "");
    updaterConfig(updater, "");
    return { agent, updater };
  }
  return { release, path, run, change, join: ["--join", world.path("join.json")], file: world.path("key") };
}

Deno.test("each option of install.sh changes only its own setting, and can be taken back", () =>
  InstallSandbox.use(async (world) => {
    const { change, file, join } = await image(world);
    const { agent, updater } = await change(...join);
    const on = { ...agent, podman: { enabled: true }, logs: { enabled: false } };
    await change("--podman");
    assertEquals(await change("--no-logs"), { agent: on, updater });
    const tls = { caFile: `${CONFIG}/artifact-ca.pem` };
    assertEquals(await change("--artifact-ca-file", file), { agent: on, updater: { ...updater, tls } });
    assertEquals(await Deno.readTextFile(world.device(TOKEN)), `${JOIN.token}\n`);
    assertEquals(await change(...join), { agent: on, updater: { ...updater, tls } });
    const servers = ["wss://a/nats", "tls://b"];
    const moved = await change(...servers.map((server) => `--nats-server=${server}`));
    assertEquals(moved.agent, { ...on, nats: { ...agent.nats, servers } });
    assertEquals(await change("--no-podman", "--logs", "--ca-file=none", "--artifact-ca-file=none"), {
      agent: { ...agent, nats: { servers }, podman: { enabled: false }, logs: { enabled: true } },
      updater,
    });
    assertEquals(await change("--reset-config", ...join), { agent, updater });
  }));

Deno.test("install.sh ends by saying that containers are off, unless somebody has chosen", () =>
  InstallSandbox.use(async (world) => {
    const { join, run } = await image(world);
    const saysOff = async (...args: string[]) => /containers are OFF.* --podman\n$/.test((await run(...args)).out);
    assertEquals([await saysOff(...join), await saysOff(...join, "--no-podman"), await saysOff(...join)], [
      true,
      false,
      false,
    ]);
  }));

Deno.test("a login replaces the previous one, and one of its options alone changes only that part", () =>
  InstallSandbox.use(async (world) => {
    const { change, file, join, run } = await image(world);
    const joined = await change(...join, "--ca-file=none");
    for (const half of [["--device-id=a"], ["--token-file", file]]) {
      const { code, err } = await run(...half);
      assertEquals([code, err.includes("give both --device-id and a login")], [64, true], err);
    }
    const own = { deviceId: "a", nats: { servers: SERVERS } };
    const withNats = (login: object) => ({ ...own, nats: { ...own.nats, ...login } });
    const passwordFile = `${CONFIG}/nats-password`;
    const zitadel = { issuer: "https://z", projectId: "1", keyFile: `${CONFIG}/zitadel-key.json` };
    const oidc = { issuer: "https://o", grant: "client-credentials", keyFile: `${CONFIG}/oidc-key.json` };
    const steps: [string[], object][] = [
      [["--device-id=a", "--nats-user=u", "--nats-password-file", file], withNats({ user: "u", passwordFile })],
      [["--nats-password-file", world.path("password")], withNats({ user: "u", passwordFile })],
      [["--token-file", file], withNats({ tokenFile: `${CONFIG}/nats-token` })],
      [["--creds-file", file], withNats({ credentialsFile: `${CONFIG}/nats.creds` })],
      [["--zitadel-key", file, "--zitadel-url=https://z", "--zitadel-project=1"], { ...own, identity: zitadel }],
      [["--zitadel-project=2"], { ...own, identity: { ...zitadel, projectId: "2" } }],
      [["--oidc-key", file, "--oidc-issuer=https://o"], { ...own, identity: { ...oidc, scopes: ["openid"] } }],
      [["--oidc-scope=a", "--oidc-scope=b"], { ...own, identity: { ...oidc, scopes: ["a", "b"] } }],
      [["--oidc-key", file], { ...own, identity: { ...oidc, scopes: ["a", "b"] } }],
    ];
    for (const [args, agent] of steps) {
      assertEquals(await change(...args), { agent, updater: { ...joined.updater, deviceId: "a" } }, args.join(" "));
    }
    assertEquals(TOKEN in await world.tree(), false);
    assertStringIncludes((await run("--zitadel-key", file)).err, "--zitadel-key needs --zitadel-url");
    assertEquals(await change(...join, "--ca-file=none"), joined);
  }));

Deno.test("a run with all the options of a new device names what else stays, which --reset-config drops", () =>
  InstallSandbox.use(async (world) => {
    const { change, file, run } = await image(world);
    const bare = await change(...OWN_ID);
    const more = ["--token-file", file, "--ca-file", file, "--podman", "--no-logs", "--artifact-ca-file", file];
    const kept = async (...args: string[]) => (await run(...args)).out.match(/(?<=Note: keeping ).*(?= from)/g) ?? [];
    assertEquals(await kept(...OWN_ID, ...more), []);
    assertEquals(await kept("--podman"), []);
    assertEquals(await kept(...OWN_ID), ["the login", "--ca-file", "--podman", "--no-logs", "--artifact-ca-file"]);
    assertEquals(await change(...OWN_ID, "--reset-config"), bare);
  }));

Deno.test("install.sh keeps what a person has written into the files, however they were saved", () =>
  InstallSandbox.use(async (world) => {
    const { change, path, run } = await image(world);
    const { agent, updater } = await change(...OWN_ID);
    const edited = {
      ...agent,
      logLevel: "debug",
      podman: { enabled: false, unusedImages: 0, registryAuthFile: '/etc/a "b" \\ {c}, $d & %s.json' },
      bounds: {},
      "a.later setting": [{ deep: [1.5e-7, null] }, "\t"],
    };
    const text = JSON.stringify(edited, null, "\t").replaceAll("\n", "\r\n");
    for (const encoding of ["utf8", "utf16le"] as const) {
      await Deno.writeFile(path("agent"), Buffer.from(`\ufeff${text}`, encoding));
      assertStringIncludes((await run(...OWN_ID)).out, "Nothing to change");
      const expected = { ...edited, podman: { ...edited.podman, enabled: true } };
      assertEquals(await change("--podman"), { agent: expected, updater });
    }
    for (const damaged of [`// mine\n${text}`, text.replace(/\s*}$/, ",}"), text.slice(0, -1), ""]) {
      await Deno.writeTextFile(path("agent"), damaged);
      const { code, err } = await run("--podman");
      assertMatch(err, /^install.sh: cannot keep the settings of \S+agent.json: it is not standard JSON.*\n$/);
      assertEquals([code, await Deno.readTextFile(path("agent"))], [1, damaged]);
    }
    assertEquals(await change(...OWN_ID), { agent, updater });
  }));

Deno.test("--proxy keeps the exceptions, and --no-proxy the proxy", () =>
  InstallSandbox.use(async (world) => {
    const { change, run } = await image(world);
    async function proxyAfter(...args: string[]): Promise<string> {
      await change(...args);
      const text = await Deno.readTextFile(world.device(`${CONFIG}/proxy.env`));
      return text.replace(/^https_proxy=.*\nhttp_proxy=(.*)\nno_proxy=localhost,127.0.0.1,::1(.*)\n$/, "$1$2");
    }
    assertStringIncludes((await run(...OWN_ID, "--no-proxy=a")).err, "--no-proxy needs a proxy");
    await change(...OWN_ID, "--proxy=http://one.invalid:1");
    assertEquals(await proxyAfter("--no-proxy=a,.lan"), "http://one.invalid:1,a,.lan");
    assertEquals(await proxyAfter("--proxy=http://two.invalid:2"), "http://two.invalid:2,a,.lan");
    assertEquals(await proxyAfter("--no-proxy=none"), "http://two.invalid:2");
  }));

Deno.test("an image keeps its architecture and its build type", () =>
  InstallSandbox.use(async (world) => {
    const { change, release, run } = await image(world, ["x86_64", "aarch64", "script"]);
    const elf = Buffer.from("7f454c46".padEnd(36, "0") + "b700", "hex");
    for (const name of ["agent", "updater"]) await Deno.writeFile(`${release}/bin/aarch64/fleet-${name}`, elf);
    await world.sign(release);
    await change(...OWN_ID, "--arch=aarch64", "--form=compiled");
    const { code, out } = await run("--no-logs");
    assertEquals(code, 0);
    assertMatch(out, /Using the compiled build for aarch64\n[^+]*\+ write \S+agent.json\n1 change\n/);
  }));
