/**
 * Types every command of `docs/start/production.md`, from the build to the agent release, on a server and a device with
 * a network of their own. A registry on this machine stands in for Docker Hub, and a folder for Debian's mirror.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import type { BinaryForm } from "../../../contracts/core/formats.ts";
import { buildEnvironment, labToolchain, offlineCompiler } from "../../../testing/builds/lab_toolchain.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { examplesOf } from "../../e2e/demo/page_examples.ts";
import type { Device } from "../device.ts";
import { follow, GuideSteps, HOST, PRODUCTION_PAGE, readPage } from "../guides.ts";
import { LabDevice } from "../lab_device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { FIRST_ADDRESS, GATEWAY } from "../lab_network.ts";
import { appLayer } from "../lab_podman.ts";
import { commandsUnder } from "../package_lab.ts";
import { ensurePackageMirror } from "../package_mirror.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const EXAMPLE_DEVICE_ID = "edge-7k2m9x4qa1bc";
/** What the page's output shows of the machine and the version that it was taken from. */
const EXAMPLE_VALUES = new RegExp(`${EXAMPLE_DEVICE_ID}|x86_64|0\\.5\\.0`, "g");
const NEXT_VERSION = "0.6.1-test";
/** The lab's image has these packages, so the device has to lose them first. */
const PODMAN_PACKAGES = ["podman", "uidmap", "catatonit", "aardvark-dns", "slirp4netns", "passt"];

/** Boots a server without nats-server and a device without Podman. Both find the folder of the builds in /mnt/builds. */
async function bootMachines(lab: LabFleet, stack: AsyncDisposableStack, builds: string) {
  const { system } = lab.device;
  const mirror = await ensurePackageMirror(system, [...PODMAN_PACKAGES, "nginx", "gpg", "gpg-agent", "apt-utils"]);
  const binds = { "/mnt/builds": builds, "/mnt/mirror": mirror };
  const boot = async (machine: LabDevice) => {
    await stack.use(machine).boot();
    await machine.exec(["systemctl", "is-system-running", "--wait"]);
    await machine.sh(`
      echo ${FIRST_ADDRESS} ${HOST} >>/etc/hosts
      rm -f /etc/apt/sources.list.d/*
      echo 'deb [trusted=yes] file:/mnt/mirror ./' >/etc/apt/sources.list
      ln -s /mnt/builds/first /root/release`);
    return machine;
  };
  const server = await boot(await LabDevice.create({ system, binds }));
  const device = await boot(
    await LabDevice.create({ system, binds, neighbour: { of: server, address: "192.0.2.11" } }),
  );
  await device.sh(`dpkg --remove ${PODMAN_PACKAGES.join(" ")}`);

  const registry = stack.use(new ImageRegistry(GATEWAY));
  registry.add("library/busybox", await appLayer(device, "busybox"));
  const dockerHub = `[[registry]]\nprefix = "docker.io"\nlocation = "${registry.host}"\ninsecure = true\n`;
  await device.write("/etc/containers/registries.conf.d/lab.conf", dockerHub);
  return { server, device };
}

/** Publishes a repository on the nginx site as the guide to upgrades says. Only apt may trust that site's certificate. */
async function assertAptRepository(server: Device, device: Device): Promise<void> {
  await type(
    server,
    `apt-get install -y gpg gpg-agent apt-utils
    mkdir /srv/harmony-fleet/apt; cp /mnt/mirror/nginx_*.deb /srv/harmony-fleet/apt; cd
    ${commandsUnder("Publish a signed repository")}
    cp /srv/harmony-fleet/apt/harmony-fleet.asc .`,
  );
  await copy("harmony-fleet.asc", server, device);
  await type(device, `~/release/install.sh --apt-repository https://${HOST}/apt/ --apt-key harmony-fleet.asc`);
  const download = "cd /tmp; rm -f /etc/apt/sources.list *.deb; apt-get update --error-on=any; apt-get download nginx";
  assertStringIncludes(await device.sh(download), `https://${HOST}/apt`);
  assertStringIncludes(await device.sh(`curl -sS https://${HOST}/apt/InRelease 2>&1 || :`), "certificate problem");

  // When the system withdraws a public CA, apt must lose that CA and keep the fleet's.
  const count = async () => Number(await device.sh("grep -c BEGIN /etc/apt/harmony-fleet-ca.pem"));
  const before = await count();
  await device.sh("sed -i '$s/^/!/' /etc/ca-certificates.conf; update-ca-certificates");
  assertEquals(await count(), before - 1);
  await device.sh(download);
}

/** A second run of the installer makes no second token, and nginx follows the certificate to a new name. */
async function assertRenamedServer(server: Device): Promise<void> {
  await server.sh(`echo ${FIRST_ADDRESS} fleet.example.com >>/etc/hosts`);
  const output = await type(server, "~/release/install.sh --control-plane --host fleet.example.com --join-group edge");
  assertStringIncludes(output, "join.json exists");
  const url = `https://fleet.example.com/${NEXT_VERSION}/VERSION`;
  await shows(server, `curl -s --cacert /etc/harmony-control/ca/cert.pem ${url} || :`, new RegExp(NEXT_VERSION));
}

async function followGuide(lab: LabFleet, form: BinaryForm): Promise<void> {
  await lab.device.shutDown("poweroff");
  await using stack = new AsyncDisposableStack();
  const builds = `${lab.fleet.directory}/builds`;
  await Deno.mkdir(builds);
  const page = readPage(PRODUCTION_PAGE).replace("the compiled build", `the ${form} build`);
  const steps = new GuideSteps(page, { sharesNetwork: false });
  const commandCounts = steps.left.map(({ commands }) => commands.trim().split("\n").length - 1);
  assertEquals(
    commandCounts,
    [1, 1, 1, 1, 1, 1, 3],
    "four commands lead to the container, one to its log, and four to a release",
  );
  const next = (where: string, deviceId = EXAMPLE_DEVICE_ID) => {
    const { commands, shown } = steps.next(where);
    return { commands: commands.replace(EXAMPLE_DEVICE_ID, deviceId), shown: shown.replaceAll(EXAMPLE_VALUES, "…") };
  };
  const env = form === "compiled" ? buildEnvironment(await labToolchain(() => {})) : await offlineCompiler(builds);
  // The added options spare the clone's own dist/, and the minutes that emulating another architecture takes.
  const build = (name: string) => {
    const command = `${next("build machine").commands.trim()} --out ${builds}/${name} --arch ${Deno.build.arch}`;
    return runProgram("sh", ["-c", command], { cwd: REPOSITORY_ROOT, env });
  };

  await build("first");
  const { server, device } = await bootMachines(lab, stack, builds);
  const installed = await follow(server, next("server"));
  assertEquals(installed.match(/.*warning.*/gi), null);
  await copy("join.json", server, device);
  await follow(device, next("device"));
  for (const example of examplesOf(page)) {
    if (example.kind === "file") await server.write(`/root/${example.name}`, example.text);
  }
  assertMatch(await follow(server, next("server")), /hello\/app .* running .*\s*$/);
  const deviceId = (await type(server, "fleetctl get devices -o name")).replace("device/", "");
  await follow(server, next("server", deviceId));
  await shows(server, `fleetctl describe device ${deviceId}`, /^Upgrade trial: +on$/m);

  await build("next");
  // The page names this command for a server whose package lists are missing.
  await server.sh("apt-get update");
  await server.sh(`mkdir -p /srv/harmony-fleet; cp -R /mnt/builds/next /srv/harmony-fleet/${NEXT_VERSION}`);
  await follow(server, next("server"));
  assertEquals(steps.left, []);
  await shows(server, "fleetctl release status agent || :", /1 of 1 current/);
  await shows(device, "fleet-agent --version", new RegExp(`^fleet-agent ${NEXT_VERSION} .*${form}`));
  // The status 206 shows that the site has served a delta download.
  if (form === "compiled") await server.sh(`grep 'fleet-agent HTTP/1.1" 206' /var/log/nginx/access.log`);

  await assertAptRepository(server, device);
  await assertRenamedServer(server);
}

export const PRODUCTION_GUIDES: readonly Scenario[] = (["compiled", "script"] as const).map((form) => ({
  name: `production-guide-${form}`,
  title: `the production guide leads from empty machines to a container and an agent release, with the ${form} build`,
  tools: ["apt-ftparchive"],
  run: (lab) => followGuide(lab, form),
}));
