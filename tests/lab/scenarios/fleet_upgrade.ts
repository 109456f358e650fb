/**
 * Sets up a secured fleet with an earlier release's own programs, and takes it to today's in the order of
 * `docs/guides/upgrading.md`. No container may restart, and nothing may be lost. The fleet of the latest release then
 * goes back to that release.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import config from "../../../deno.json" with { type: "json" };
import { buildRelease as buildEarlier, nameOf } from "../../../testing/builds/earlier_release.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { addManagementApi } from "../../../testing/servers/identity/management_api.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { findNatsServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { PREVIOUS_RELEASE, RELEASE_0_1_0 } from "../../compatibility/kept_releases.ts";
import type { Device } from "../device.ts";
import { type ContainerOptions, LabDevice } from "../lab_device.ts";
import { AGENT, type LabFleet } from "../lab_fleet.ts";
import { FIRST_ADDRESS, GATEWAY } from "../lab_network.ts";
import { APP_IMAGE, askPodman, importAppImage, LIST_DEPLOYED } from "../lab_podman.ts";
import { buildRelease } from "../lab_release.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

type Login = "password" | "zitadel" | "token";

/** A fleet before its upgrade. */
interface EarlierFleet {
  readonly name: string;
  readonly login: Login;
  /** Of the release that sets it up. */
  readonly commit: string;
  /** Whether the fleet returns to that release after its upgrade. */
  readonly goesBack?: true;
}

const EARLIER_FLEETS: readonly EarlierFleet[] = [
  { name: "password", login: "password", commit: RELEASE_0_1_0 },
  { name: "zitadel", login: "zitadel", commit: PREVIOUS_RELEASE },
  { name: "latest", login: "token", commit: PREVIOUS_RELEASE, goesBack: true },
];

const HOST = "nats.example.com";
const ID = "device-7";
const TARGETS = { allowedGroups: ["edge"], targetSelector: {} };
/** Each start adds a line to the file in its volume, and prints the file. */
const APP = {
  name: "app",
  image: APP_IMAGE,
  command: ["/bin/sh", "-c", "echo started >>/data/starts; cat /data/starts; trap exit TERM; sleep 3600 & wait"],
  volumes: [{ type: "named", source: "data", target: "/data" }],
};

async function apply(server: Device, kind: string, name: string, spec: object): Promise<void> {
  await server.write(
    "/root/manifest.json",
    JSON.stringify({ apiVersion: API_VERSION, kind, metadata: { name }, spec }),
  );
  await type(server, "fleetctl apply -f manifest.json");
}

async function untilReady(server: Device, resource: string): Promise<void> {
  await type(server, `fleetctl wait ${resource} --for condition=Ready --timeout 180`).catch(async (cause) => {
    throw new Error(await type(server, `fleetctl describe device ${ID}`), { cause });
  });
}

/** Boots two empty machines with both release folders. They trust an issuer, and a web server that has both folders. */
async function prepare(lab: LabFleet, commit: string, stack: AsyncDisposableStack) {
  await lab.device.cut();
  const [earlier, release] = [`${lab.fleet.directory}/earlier`, `${lab.fleet.directory}/release`];
  const { source, version: earlierVersion } = await buildEarlier(commit);
  await buildRelease(earlier, source);
  await buildRelease(release);
  const authority = await createTestAuthority();
  const { cert, key } = await authority.issue({ names: [GATEWAY] });
  const issuer = stack.use(new TestIssuer({ reachedAt: GATEWAY, tls: { cert, key } }));
  const { signal } = stack.adopt(new AbortController(), (closing) => closing.abort());
  const { addr } = Deno.serve(
    { hostname: "127.0.0.1", port: 0, cert, key, signal, onListen() {} },
    async ({ url }) => new Response(await Deno.readFile(lab.fleet.directory + new URL(url).pathname)),
  );
  const natsServer = await Deno.realPath(await findNatsServer());
  const binds = { "/root/earlier": earlier, "/root/release": release, "/usr/local/bin/nats-server": natsServer };
  const boot = async (options: Partial<ContainerOptions>) => {
    const machine = stack.use(await LabDevice.create({ system: lab.device.system, binds, ...options }));
    await machine.boot();
    await machine.exec(["systemctl", "is-system-running", "--wait"]);
    await machine.write("/usr/local/share/ca-certificates/lab.crt", authority.caCert);
    await machine.sh(`update-ca-certificates; echo ${FIRST_ADDRESS} ${HOST} >>/etc/hosts`);
    return machine;
  };
  const server = await boot({});
  const device = await boot({ neighbour: { of: server, address: "192.0.2.11" } });
  return { device, earlierVersion, issuer, webUrl: `https://${GATEWAY}:${addr.port}`, server };
}
type Site = Awaited<ReturnType<typeof prepare>>;

async function enroll({ device, server }: Site, options: string): Promise<void> {
  const settings = await type(server, `fleetctl device enroll ${ID} ${options}`);
  await type(server, "systemctl reload fleet-nats");
  await copy(ID, server, device);
  assertStringIncludes(await type(device, `cd ${ID}; ~/earlier/install.sh --podman ${settings}`), "is READY");
  await apply(server, "Device", ID, { groups: ["edge"] });
}

async function join({ device, server }: Site): Promise<void> {
  await type(server, "fleetctl token create --group edge --require-approval");
  await copy("join.json", server, device);
  // The installer exits with 75, and prints the command that approves the device.
  const printed = await type(device, "~/earlier/install.sh --podman --join join.json 2>&1 || [ $? = 75 ]");
  const [approve] = /fleetctl device approve [\w-]+/.exec(printed) ?? [];
  await type(server, `${approve} --as ${ID}`);
  await shows(server, "fleetctl get devices", new RegExp(`${ID}.*Online`));
  await type(server, "rm join.json; printf old | fleetctl secret set licence --group edge --yes");
}

/** Follows the earlier release's production guide, and gives the fleet some work. */
async function installEarlier(site: Site, login: Login): Promise<void> {
  const { device, issuer, server } = site;
  const ifZitadel = (options: string) => login === "zitadel" ? options : "";
  await server.write("/root/zitadel-token", addManagementApi(issuer), "0600");
  await type(
    server,
    `~/earlier/install.sh --control-plane --host ${HOST} \
      ${ifZitadel(`--zitadel-url ${issuer.url} --zitadel-project ${issuer.projectId}`)}
    export FLEETCTL_CONFIG=/etc/harmony-control/admins/admin/fleetctl.json`,
  );
  if (login === "token") await join(site);
  else await enroll(site, ifZitadel("--zitadel-token-file zitadel-token"));
  await importAppImage(device);

  await type(server, `fleetctl label device ${ID} site=north`);
  // The oldest release has no secrets.
  const app = login === "token" ? { ...APP, secrets: [{ name: "licence" }] } : APP;
  await apply(server, "FleetDeployment", "web", { ...TARGETS, podmanV0: { containers: [app] } });
  const template = { ...TARGETS, deadlineSeconds: 3_600, systemUpgradeV1: {} };
  await apply(server, "TaskSchedule", "weekly", { schedule: { cron: "0 3 * * 6" }, suspend: true, template });
  await untilReady(server, "deployment web");
}

/** What must be the same after every step. */
async function stateOf(server: Device, device: Device) {
  const resources: unknown[] = [];
  for (const resource of [`device ${ID}`, "deployment web", "schedule weekly"]) {
    const { metadata: { generation, labels, uid }, spec } = JSON.parse(
      await type(server, `fleetctl get ${resource} -o json`),
    );
    resources.push({ generation, labels, spec, uid });
  }
  const listed: Record<string, unknown>[] = JSON.parse(await askPodman(device, LIST_DEPLOYED));
  const containers = listed.map(({ Id, Pid, StartedAt, State }) => ({ Id, Pid, StartedAt, State }));
  const authority = await server.sh("sha256sum /etc/harmony-control/ca/*key*");
  return { authority, containers, resources };
}

/**
 * Installs the release in a folder of root's home: first the control plane, then the updater, and then the agent. An
 * upgrade and a downgrade have the same steps.
 */
async function switchRelease(site: Site, folder: "release" | "earlier", version: string): Promise<void> {
  const { device, server, webUrl } = site;
  const before = await stateOf(server, device);
  assertEquals(before.containers.map(({ State }) => State), ["running"]);
  const assertWhole = async (step: string) => {
    // A restart ends only when the agent has logged in and is READY.
    await device.sh(`systemctl restart ${AGENT}`);
    await untilReady(server, "deployment web");
    await shows(server, "fleetctl get devices", new RegExp(`${ID}.*Online`));
    assertEquals(await stateOf(server, device), before, `after ${step} of ${version}`);
  };

  await type(server, `fleetctl nats backup before-${folder}`);
  await type(server, `~/${folder}/install.sh --control-plane`);
  assertStringIncludes(await type(server, "fleetctl --version"), version);
  assertStringIncludes(await type(server, "fleetctl nats check"), "no differences");
  await assertWhole("the control plane");

  await type(device, `~/${folder}/install.sh`);
  assertStringIncludes(await device.sh("/usr/local/sbin/fleet-updater --version"), version);
  await assertWhole("the updater");

  // Without a terminal, a downgrade needs --yes.
  const options = `--group edge --soak 0 ${folder === "earlier" ? "--yes" : ""}`;
  await type(server, `fleetctl release create agent --from ~/${folder} --to ${webUrl}/${folder} ${options}`);
  await untilReady(server, "release agent");
  assertStringIncludes(await device.sh("readlink /usr/local/bin/fleet-agent"), version);
  await assertWhole("the agent");
}

/**
 * Returns `fleetctl status` once the operator's heartbeats arrive. An operator sends its first heartbeat a minute after it
 * starts, so an upgrade and a downgrade within that minute leave a gap that the status reports.
 */
function statusAfterRestart(server: Device): Promise<string> {
  // The semicolon matters: a stopped callout is reported in the same words with a colon, and must fail the scenario.
  const withoutHeartbeatGap = /^(?!.*Its heartbeats have stopped;)/s;
  return shows(server, "fleetctl status", withoutHeartbeatGap);
}

/** Gives the container a new secret, and checks that its replacement finds the data of all its `starts`. */
async function changeContainer({ server }: Site, secret: string, starts: number): Promise<void> {
  await type(server, `printf hush | fleetctl secret set ${secret} --group edge --yes`);
  const changed = { ...APP, secrets: [{ name: secret }] };
  await apply(server, "FleetDeployment", "web", { ...TARGETS, soakSeconds: 0, podmanV0: { containers: [changed] } });
  await untilReady(server, "deployment web");
  assertEquals((await type(server, `fleetctl logs ${ID} web/app`)).match(/started/g)?.length, starts);
  assertMatch(await statusAfterRestart(server), /Nothing needs you/);
}

async function upgradeFleet(lab: LabFleet, { commit, goesBack, login }: EarlierFleet): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const site = await prepare(lab, commit, stack);
  await installEarlier(site, login);

  await switchRelease(site, "release", config.version);
  // The new features work on the upgraded fleet.
  await type(site.server, "fleetctl token create --group edge");
  await changeContainer(site, "key", 2);
  if (!goesBack) return;

  // The earlier programs now find a container, a rollout, a secret and a join token that today's programs have made.
  await switchRelease(site, "earlier", site.earlierVersion);
  await changeContainer(site, "other-key", 3);
}

function titleOf({ commit, goesBack, login }: EarlierFleet): string {
  const steps = goesBack ? "upgraded and downgraded" : "upgraded";
  return `a fleet that ${nameOf(commit)} set up with ${login} logins is ${steps}, and no container restarts`;
}

export const FLEET_UPGRADES: readonly Scenario[] = EARLIER_FLEETS.map((fleet) => ({
  name: `upgrade-${fleet.name}-fleet`,
  title: titleOf(fleet),
  tools: ["git"],
  run: (lab) => upgradeFleet(lab, fleet),
}));
