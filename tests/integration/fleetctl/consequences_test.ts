/**
 * Every command of fleetctl has a row here, which says whether it can remove or lock out anything. If it can, its
 * preview must say so, and on a terminal it must ask before it writes. If it cannot, everything must still be there afterwards.
 */
import { assert, assertEquals, assertMatch, assertNotEquals } from "@std/assert";
import { Command } from "commander";
import { leaves, pathOf } from "../../../build/reference/commands.ts";
import { BUCKET_SPECS, BUCKETS, desiredEntryKey } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { API_VERSION, RESOURCE_KINDS } from "../../../contracts/resources/resource.ts";
import { STABLE_VERSIONS_PREFIX } from "../../../contracts/history/stable_versions.ts";
import { restartSubject } from "../../../contracts/subjects.ts";
import { KEYS, REVOCATIONS, tokenRefusal, TOKENS } from "../../../fleet/logins/records.ts";
import { distrustTokens } from "../../../fleet/logins/tokens.ts";
import { isPlacedOn } from "../../../fleet/resources/placement.ts";
import { placementOf, REMOVAL_DELAY_MS } from "../../../fleet/deployments/removal.ts";
import { secretText } from "../../../fleet/secrets/catalog.ts";
import { SecretStore } from "../../../fleet/secrets/secret_store.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { keyOf, ofKind } from "../../../fleetctl/changes/plan.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { addCommands } from "../../../fleetctl/run_fleetctl.ts";
import { CommandRunner, type FleetctlWorld } from "../../../fleetctl/runner.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { sampleArchive, ScriptedVolumeDevice } from "../../../testing/fleetctl/scripted_volume_device.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";

/** A command's arguments, or a function that prepares the fleet and returns them. */
type Arguments = string | ((shop: Shop) => Promise<string>);

/** A way to remove or lock out something in a {@link Shop}. */
interface Harm {
  readonly args: Arguments;
  /** What both the preview and the question must say. */
  readonly says: RegExp;
}

/**
 * `reads` leaves the fleet as it is. `harmless` writes, but removes nothing and locks nobody out. The harmless commands
 * share one shop, and run in the order of the table.
 */
type Row = "reads" | { readonly harmless: Arguments } | readonly [Harm, ...Harm[]];

const FROM_ONE = /remove containers from 1 device\b/;
const FROM_BOTH = /remove containers from 2 devices/;

const COMMANDS: Readonly<Record<string, Row>> = {
  "status": "reads",
  // Its buttons run the commands below, and show their previews first.
  "dashboard": "reads",
  "get": "reads",
  "describe": "reads",
  "device list": "reads",
  "release list": "reads",
  "deployment list": "reads",
  "task list": "reads",
  "schedule list": "reads",
  "logs": "reads",
  "top": "reads",
  "history": "reads",
  // These two change no resource, and fleetctl cannot know what a person does through them.
  "exec": "reads",
  "port-forward": "reads",
  "volume export": { harmless: async (shop) => `d1 web -o ${await shop.volumeDevice()}` },
  "volume import": [
    { args: async (shop) => `d1 -f ${await shop.volumeDevice()}`, says: /replace the content of data/ },
    { args: (shop) => shop.volumeDevice().then(() => "d1 --undo"), says: /bring back the content of data/ },
  ],
  "watch": "reads",
  "wait": "reads",
  "apply": [
    { args: (shop) => shop.manifest("FleetDeployment", "web", web({ allowedGroups: ["Edge"] })), says: FROM_BOTH },
    { args: (shop) => shop.manifest("FleetDeployment", "web", web(only("d1"))), says: FROM_ONE },
    { args: (shop) => shop.manifest("Device", "d1", { groups: ["other"] }), says: FROM_ONE },
  ],
  "label": [{ args: "devices --all site-", says: FROM_BOTH }],
  "restart": { harmless: async (shop) => `${await shop.restartingDevice()} web` },
  "delete": [{ args: "deployment web", says: FROM_BOTH }, { args: "device d1", says: FROM_ONE }],

  "device enroll": { harmless: ({ dir }) => Promise.resolve(`d7 --dir ${dir} --out ${dir}/d7`) },
  "device approve": { harmless: async (shop) => `${await shop.waitingDevice()} --group other` },
  "device hold": { harmless: "d1 --reason stocktaking" },
  "device unhold": { harmless: "d1" },
  "device retire": [{ args: "d1", says: FROM_ONE }],
  "device reinstate": { harmless: (shop) => shop.retiredDevice() },
  "device replace": [
    { args: "d1 d9", says: FROM_ONE },
    {
      args: async (shop) => `${await shop.deviceWithKey()} ${await shop.waitingDevice()} --keep-name`,
      says: /lock out the old key of d1/,
    },
    { args: async (shop) => `d2 ${await shop.waitingDevice()} --keep-name`, says: /let two machines use that name/ },
  ],
  "device reboot": { harmless: "d1" },
  "device meter": { harmless: "d1" },
  "device unmeter": { harmless: "d1" },
  "device revoke": [{ args: "d1", says: /lock out 1 device/ }, { args: "d1 d2", says: FROM_BOTH }],
  "device unrevoke": { harmless: (shop) => shop.revokedDevice() },
  "device confirm": { harmless: "d1" },

  "release create": { harmless: async (shop) => `agent --group edge ${await shop.servedRelease()}` },
  "release pause": { harmless: "agent" },
  "release resume": { harmless: "agent" },
  "release retry": { harmless: "agent" },
  "release status": "reads",
  "release proceed": { harmless: (shop) => shop.heldRelease() },
  "release undo": { harmless: (shop) => shop.releaseWithStableVersion() },
  "release history": "reads",
  "release devices": "reads",

  "deployment pause": { harmless: "web" },
  "deployment resume": { harmless: "web" },
  "deployment retry": { harmless: "web" },
  "deployment skip-window": { harmless: (shop) => shop.deploymentWithWindow() },
  "deployment status": "reads",
  "deployment proceed": [{ args: (shop) => shop.removalWaits({ allowedGroups: ["Edge"] }), says: FROM_BOTH }],
  // A device that has become a target while the removal waited is none of the earlier ones.
  "deployment undo": [{
    args: async (shop) => {
      await shop.run(`apply ${await shop.manifest("Device", "d3", { groups: ["edge"] })}`);
      return await shop.removalWaits(only("d3"));
    },
    says: FROM_ONE,
  }],
  "deployment history": "reads",
  "deployment devices": "reads",
  "deployment from-compose": "reads",

  "secret set": { harmless: (shop) => shop.secondSecret() },
  "secret list": "reads",
  "secret undo": { harmless: "pin --group edge" },
  "secret delete": [{ args: (shop) => shop.loginInUse(), says: /can no longer log in to pull on 1 device/ }],

  "task run": { harmless: "patch --group edge" },
  "task get": "reads",
  "task watch": "reads",
  "task history": "reads",
  "task devices": "reads",
  "schedule run-now": { harmless: (shop) => shop.schedule() },
  "schedule suspend": { harmless: "nightly" },
  "schedule resume": { harmless: "nightly" },
  "schedule history": "reads",
  // These two write only to a registry.
  "artifact push": "reads",
  "image push-deltas": "reads",
  "artifact inspect": "reads",

  "nats init": [
    { args: async ({ dir }) => `--dir ${dir} --port 1 --allow-lockout`, says: /\bport\b/ },
    { args: async ({ dir }) => `--dir ${dir} --admin other`, says: /admin is no longer an administrator/ },
  ],
  "nats check": "reads",
  "nats move": [{
    args: async (shop) => {
      await shop.run(`nats move --to ${shop.url}`);
      return "--withdraw --force";
    },
    says: /lock out 2 devices/,
  }],
  // It drops only heartbeats, as the restart of a single server does.
  "nats heartbeats": "reads",
  "nats backup": "reads",
  "nats restore": [
    { args: async (shop) => `${await shop.backup()} --replace`, says: /delete the server's data and lock out/ },
    { args: async (shop) => `${await shop.backup()} --replace --with-intents`, says: /remove the containers/ },
  ],
  "nats resume": [{
    args: async (shop) => {
      await shop.run("device retire d1");
      await shop.run(`nats restore ${await shop.backup()} --replace`);
      await shop.reportRunning("d1");
      return "";
    },
    says: FROM_ONE,
  }],

  "token create": { harmless: ({ dir }) => Promise.resolve(`--group edge --out ${dir}/join.json`) },
  "token list": "reads",
  "token extend": { harmless: async (shop) => `${await shop.token()} --uses 9` },
  "token revoke": [{
    args: async (shop) => {
      const created = await shop.run(`token create --uses 5 --out ${shop.dir}/join.json`);
      return created.split(" ")[0] ?? "";
    },
    says: /lock out up to 5 devices/,
  }],
  "token confirm": { harmless: (shop) => shop.unconfirmedTokens() },
  "access add": { harmless: "stock --role reader --all-devices" },
  "access list": "reads",
  "access set": { harmless: "stock --role help-desk" },
  "access rotate": { harmless: "stock" },
  "access revoke": [{
    args: (shop) => shop.run("access add stock --role reader --all-devices").then(() => "stock"),
    says: /lock them out/,
  }],
  "access delete": [{
    args: async (shop) => {
      await shop.run("access add ana --person --role reader -l site=north");
      return await shop.run("access revoke ana").then(() => "ana");
    },
    says: /give ana all pages and devices/,
  }],
  "access confirm": [{
    args: async (shop) => {
      await shop.run("access add stock --role reader --all-devices");
      return await shop.run("nats resume --yes").then(() => "stock");
    },
    says: /even a token that was revoked or rotated/,
  }],

  "export": "reads",
  "import": [{
    args: async (shop) => {
      const exported = JSON.parse(await shop.run("export"));
      const items = exported.items.filter(({ kind }: { kind: string }) => kind === "Device");
      return `--prune ${await shop.file({ ...exported, items })}`;
    },
    says: FROM_BOTH,
  }],
  // Its fleet is its own.
  "demo": "reads",
  "explain": "reads",
  "completion": "reads",
  "version": "reads",
};

function web(changes: object = {}) {
  return { ...deployment({ name: "web", targetSelector: { matchLabels: { site: "lab" } } }).spec, ...changes };
}

function only(id: string) {
  return { targetSelector: { matchLabels: { "device-id": id } } };
}

type Shop = Awaited<ReturnType<typeof openShop>>;

/** A secured control plane without an operator. The deployment `web` targets `d1` and `d2` by their label `site`. */
async function openShop(plane: Awaited<ReturnType<typeof startControlPlane>>) {
  const { dir, url } = plane;
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  const status = sampleDeviceStatus({
    capabilities: ["https", "AptFullUpgradeV1", "RebootV1"],
    workloads: { enabled: true, schema: 4 },
  });
  for (const name of ["d1", "d2"]) {
    const created = await store.create("Device", { name, labels: { site: "lab" }, spec: { groups: ["edge"] } });
    assert(created.ok);
    await store.replaceStatus("Device", name, status, created.resource.metadata.resourceVersion);
  }
  const created = await store.create("FleetDeployment", { name: "web", labels: {}, spec: web() });
  assert(created.ok);
  const header = { schema: 1, deploymentId: created.resource.metadata.uid, name: "web", generation: 1 };
  const logins = await bus.bucket(BUCKETS.logins);
  const hosts = new AsyncDisposableStack();
  const run = (line: string) => succeeds(`${asAdmin(plane)} ${line}`);
  async function file(document: object): Promise<string> {
    await Deno.writeTextFile(`${dir}/input.json`, JSON.stringify(document));
    return `-f ${dir}/input.json`;
  }
  const manifest = (kind: string, name: string, spec: object) =>
    file({ apiVersion: API_VERSION, kind, metadata: { name }, spec });
  async function storedRelease() {
    const stored = await store.get("AgentRelease", "agent");
    assert(stored !== null);
    return stored;
  }
  return {
    [Symbol.asyncDispose]: () => hosts.disposeAsync(),
    dir,
    url,
    run,
    file,
    manifest,
    async restartingDevice() {
      const info = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));
      await (await bus.bucket(BUCKETS.deviceInfo)).put("d2", bytesOf({ ...info, deviceId: "d2", restart: true }));
      const answer = bytesOf({ schema: 1, restarted: ["app"], waiting: [] });
      bus.core.connection.subscribe(restartSubject("d2"), {
        max: 1,
        callback: (_, message) => void message.respond(answer),
      });
      await bus.flush(30_000);
      return "d2";
    },
    /** Lets `d1` answer `fleetctl volume`, and returns the path of an archive. */
    async volumeDevice() {
      const device = hosts.use(await ScriptedVolumeDevice.start(bus, "d1"));
      const previous = { deployment: "web", volumes: ["data"], displacedAt: new Date().toISOString() };
      device.plan = { ...device.plan, previous };
      device.archive = await sampleArchive();
      await Deno.writeFile(`${dir}/web.tgz`, device.archive);
      return `${dir}/web.tgz`;
    },
    async retiredDevice() {
      await run("device retire d1");
      return "d1";
    },
    async revokedDevice() {
      const at = new Date().toISOString();
      await changeFields("revoke", store, "Device", "d2", () => ({ retired: { at, revokedAt: at } }));
      return "d2";
    },
    async backup() {
      await run(`nats backup ${dir}/backup`);
      return `${dir}/backup`;
    },
    async reportRunning(deviceId: string) {
      const at = new Date().toISOString();
      const report = { ...header, deviceId, phase: "ready", containers: [], since: at, updatedAt: at };
      const { agentVersion, arch, form, os } = status;
      const info = { schema: 1, deviceId, agentVersion, arch, form, os, bootId: "b", step: "ready" };
      await (await bus.bucket(BUCKETS.deviceInfo)).put(deviceId, bytesOf({ ...info, startedAt: at, updatedAt: at }));
      const reports = await bus.bucket(BUCKETS.deploymentStatus);
      await reports.put(`${deviceId}.${header.deploymentId}`, bytesOf(report));
    },
    async deviceWithKey() {
      const joined = { fleetId: "0".repeat(32), tokenId: "0".repeat(8), since: new Date().toISOString() };
      await KEYS.write(logins, "UOLD", { ...joined, deviceId: "d1", state: "admitted" });
      return "d1";
    },
    async waitingDevice() {
      const joined = { fleetId: "0".repeat(32), tokenId: "0".repeat(8), since: new Date().toISOString() };
      await KEYS.write(logins, "UNEW", { ...joined, deviceId: "new", state: "waiting" });
      return "new";
    },
    async removalWaits(edit: object) {
      const edited = await store.changeSpec("FleetDeployment", "web", edit, created.resource.metadata.resourceVersion);
      assert(edited.ok);
      const retained = { devices: 2, generation: 2, removeAt: new Date(Date.now() + REMOVAL_DELAY_MS).toISOString() };
      const counts = { targets: 0, ready: 0, failed: 0, pending: 0, observedGeneration: 2, workloadGeneration: 1 };
      const waiting = { ...counts, placement: placementOf(created.resource), retained };
      await store.replaceStatus("FleetDeployment", "web", waiting, edited.resource.metadata.resourceVersion);
      return "web";
    },
    async deploymentWithWindow() {
      const { resourceVersion = "" } = (await store.get("FleetDeployment", "web"))?.metadata ?? {};
      const window = { start: "02:00", end: "05:00" };
      assert((await store.changeSpec("FleetDeployment", "web", { window }, resourceVersion)).ok);
      return "web";
    },
    async loginInUse() {
      const login = "--registry registry.example --group edge";
      await run(`secret set ${login} --username u --from-file ${dir}/devices/d1/password`);
      const entry = { ...header, podmanV0: web().podmanV0, logins: { "registry.example": "0a" } };
      await (await bus.bucket(BUCKETS.desiredState)).put(desiredEntryKey("d1", header.deploymentId), bytesOf(entry));
      return login;
    },
    async servedRelease() {
      const authority = await createTestAuthority();
      const host = hosts.use(startArtifactHost({ certificate: await authority.issue() }));
      const [path, bytes] = ["bin/script/fleet-agent", new TextEncoder().encode("#!/bin/sh\n")];
      host.answer(`/${path}`, { kind: "file", bytes });
      const artifact = { program: "fleet-agent", form: "script", architectures: ["x86_64"], path };
      const index = { schema: 1, version: "2.0.0", artifacts: [{ ...artifact, sha256: sha256Hex(bytes) }] };
      await Deno.mkdir(`${dir}/release/bin/script`, { recursive: true });
      await Deno.writeFile(`${dir}/release/${path}`, bytes);
      await Deno.writeTextFile(`${dir}/release/release.json`, JSON.stringify(index));
      await Deno.writeTextFile(`${dir}/host-ca.pem`, authority.caCert);
      return `--from ${dir}/release --to ${host.origin} --registry-ca-file ${dir}/host-ca.pem`;
    },
    async heldRelease() {
      const { generation, resourceVersion } = (await storedRelease()).metadata;
      const hold = { id: "hold-1", reason: "CanaryFailed", message: "d1 has failed" };
      const started = { identity: "0".repeat(64), startedAt: new Date().toISOString(), canaries: 1, canariesPassed: 0 };
      const counts = { targets: 2, current: 0, upgrading: 0, pending: 1, failed: 1, ineligible: 0 };
      const rollout = { ...started, rule: "CanariesFirst", hold } as const;
      const held = { ...counts, rolledBack: 0, quarantined: 0, lost: 0, rollout, observedGeneration: generation };
      await store.replaceStatus("AgentRelease", "agent", held, resourceVersion);
      return "agent";
    },
    async releaseWithStableVersion() {
      const { artifacts, version } = release({ name: "agent" }).spec;
      const versions = [{ digest: "earlier", generation: 1, release: { artifacts, version } }];
      const stable = bytesOf({ schema: 1, uid: (await storedRelease()).metadata.uid, versions });
      await (await bus.bucket(BUCKETS.releaseRollout)).put(`${STABLE_VERSIONS_PREFIX.AgentRelease}agent`, stable);
      return "agent";
    },
    async secondSecret() {
      await run(`secret set pin --group edge --from-file ${dir}/devices/d1/password`);
      return `pin --group edge --from-file ${dir}/operator/password`;
    },
    async schedule() {
      const spec = { schedule: { daily: { at: "03:00" } }, template: runSpec() };
      await run(`apply ${await manifest("TaskSchedule", "nightly", spec)}`);
      return "nightly";
    },
    token: async () => (await TOKENS.list(logins))[0]?.name,
    async unconfirmedTokens() {
      await distrustTokens(logins, Date.now());
      return "--all";
    },
    /** Everything that a command could remove or lock out. */
    async possessions() {
      const resources = (await Promise.all(RESOURCE_KINDS.map((kind) => store.list(kind)))).flat();
      const devices = ofKind(resources, "Device");
      const revoked = new Set((await REVOCATIONS.list(logins)).map(({ name }) => name));
      const config = await Deno.readTextFile(`${dir}/nats-1/nats.conf`);
      const tokens = (await TOKENS.list(logins)).filter(({ record }) => tokenRefusal(record, Date.now()) === null);
      const keys = (await KEYS.list(logins)).filter(({ record }) => record.state !== "revoked");
      const secrets = (await new SecretStore(bus).list()).filter(({ versions }) => versions.length > 0);
      return new Set([
        ...resources.map(keyOf),
        ...ofKind(resources, "FleetDeployment").flatMap((one) =>
          devices.filter((device) => isPlacedOn(one, device)).map((device) => `${keyOf(one)} on ${keyOf(device)}`)
        ),
        ...devices.filter(({ metadata }) => !revoked.has(metadata.name)).map((one) => `login of ${keyOf(one)}`),
        ...config.match(/"(?:user|password)": .*/g) ?? [],
        ...[...tokens, ...keys].map(({ name }) => name),
        ...secrets.map((secret) => secretText(secret)),
      ]);
    },
    /** Changes with any write to a bucket or to the server's configuration. */
    async fingerprint() {
      const revisions = [await Deno.readTextFile(`${dir}/nats-1/nats.conf`)];
      for (const { name } of BUCKET_SPECS) {
        const entries = await snapshotMap(await bus.bucket(name), ">");
        revisions.push(...entries.values().map(({ key, revision }) => `${name} ${key} ${revision}`));
      }
      return revisions;
    },
  };
}

function harmsOf(row: Row | undefined): readonly Harm[] {
  return typeof row === "object" && !("harmless" in row) ? row : [];
}

async function prepare(args: Arguments, shop: Shop): Promise<string> {
  return typeof args === "string" ? args : await args(shop);
}

Deno.test("every command has a row that says whether it can remove or lock out anything", () => {
  const root = new Command("fleetctl");
  addCommands(root, new CommandRunner({ version: "0.0.0" } as FleetctlWorld, () => ({ servers: [] })));
  const commands = new Map(leaves(root).map((command) => [pathOf(command).join(" "), command]));
  assertEquals(Object.keys(COMMANDS).sort(), [...commands.keys()].sort());
  for (const [name, { options }] of commands) {
    const flags = options.map(({ long }) => long);
    if (COMMANDS[name] === "reads") assert(!flags.includes("--dry-run"), `${name} has --dry-run, so it writes`);
    if (harmsOf(COMMANDS[name]).length > 0) assert(flags.includes("--yes"), `${name} asks, so it needs --yes`);
  }
});

for (const [command, row] of Object.entries(COMMANDS)) {
  for (const { args, says } of harmsOf(row)) {
    Deno.test(`${command} says ${says} in its preview, and asks on a terminal before it writes`, async () => {
      await using plane = await startControlPlane({ deviceIds: ["d1"] });
      await using shop = await openShop(plane);
      const line = `${asAdmin(plane)} ${command} ${await prepare(args, shop)}`;
      const before = await shop.fingerprint();

      const preview = await fleetctl(`${line} --dry-run`);
      assertMatch(preview.out + preview.err, says);
      assertEquals(preview.code, EXIT.ok);

      const terminal = Object.assign(new MemoryTerminal(), { answer: false });
      const declined = await fleetctl(line, { terminal });
      assertMatch(terminal.stderr + terminal.questions.join(), says);
      assertEquals([terminal.questions.length, declined.code], [1, EXIT.error]);
      assertEquals(await shop.fingerprint(), before);
    });
  }
}

Deno.test("a harmless command writes, but removes nothing, locks nobody out, and warns of neither", async (t) => {
  await using plane = await startControlPlane({ deviceIds: ["d1"] });
  await using shop = await openShop(plane);
  for (const [command, row] of Object.entries(COMMANDS)) {
    if (typeof row === "string" || !("harmless" in row)) continue;
    await t.step(command, async () => {
      const line = `${asAdmin(plane)} ${command} ${await prepare(row.harmless, shop)}`;
      const [fingerprint, possessions] = [await shop.fingerprint(), await shop.possessions()];
      const terminal = Object.assign(new MemoryTerminal(), { answer: true });
      assertEquals((await fleetctl(line, { terminal })).code, EXIT.ok, terminal.stderr);
      assertNotEquals(await shop.fingerprint(), fingerprint);
      assertEquals(possessions.difference(await shop.possessions()), new Set());
      const said = terminal.stdout + terminal.stderr + terminal.questions.join();
      assert(!/remove containers|lock out/.test(said), said);
    });
  }
});
