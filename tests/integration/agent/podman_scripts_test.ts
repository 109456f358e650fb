/** The scripts that adapt the agent's Podman to the device. The lab's `docker-differences` runs them with a real Podman. */
import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { withBaseHosts } from "../../../agent/podman/containers/base_hosts.ts";
import { specGenerator } from "../../../agent/podman/containers/spec_generator.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { containerOf } from "../../../testing/samples/workload_samples.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const SCRIPTS = `${REPOSITORY_ROOT}/deploy/containers`;
type Files = Readonly<Record<string, string>>;

async function writeFiles(root: string, files: Files): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await Deno.mkdir(dirname(root + path), { recursive: true });
    await Deno.writeTextFile(root + path, text);
  }
}

const OWN = "/home/.config/containers";
const DROP_IN = `${OWN}/containers.conf.d/00-harmony-fleet.conf`;
const CIDR = '"cidr=10.87.255.0/24"';

/** Runs `configure-podman.sh` on a device with these files, and returns what Podman gets. */
async function configure(root: string, files: Files = {}, variables: Files = {}) {
  const ids = "fleet-agent:100000:65536\n";
  await writeFiles(root, { "/etc/subuid": ids, "/etc/subgid": ids, ...files });
  const env = { PATH: "/usr/bin:/bin", FLEET_ROOT: root, HOME: `${root}/home`, ...variables };
  await runProgram("sh", [`${SCRIPTS}/configure-podman.sh`, `${root}/env`], { env, clearEnv: true });
  const dropIn = await Deno.readTextFile(root + DROP_IN).catch(() => "");
  return { network: /^network_cmd_options = (.*)/m.exec(dropIn)?.[1], storage: await Deno.readTextFile(`${root}/env`) };
}

Deno.test("configure-podman.sh gives a stock device both settings, and writes its drop-in only once", async () => {
  await using folder = await tempFolder();
  const stock = {
    "/usr/share/containers/containers.conf": "[engine]\n#network_cmd_options = []\n",
    "/usr/share/containers/storage.conf": '[storage]\ndriver = "overlay"\n#ignore_chown_errors = "false"\n',
  };
  const expected = { network: `[${CIDR}]`, storage: "STORAGE_OPTS=.ignore_chown_errors=true\n" };
  assertEquals(await configure(folder.dir, stock), expected);
  await Deno.utime(folder.dir + DROP_IN, 1, 1);
  assertEquals(await configure(folder.dir), expected);
  assertEquals((await Deno.stat(folder.dir + DROP_IN)).mtime, new Date(1_000));
});

Deno.test("configure-podman.sh keeps the network options that a device gets later", async () => {
  await using folder = await tempFolder();
  const expectations = {
    '["mtu=1400"] # for the VPN': `[${CIDR}, "mtu=1400"]`,
    '["cidr=10.1.1.0/24"]': undefined,
    "[]": `[${CIDR}, ]`,
    '["allow_host_loopback=true"]': undefined,
    '[\n"mtu=1400",\n]': undefined,
    '["mtu=1400", {append = true}]': undefined,
  };
  for (const [own, expected] of Object.entries(expectations)) {
    const files = { "/etc/containers/containers.conf.d/site.conf": `[engine]\nnetwork_cmd_options = ${own}\n` };
    assertEquals((await configure(folder.dir, files)).network, expected, own);
    assertEquals((await Deno.readTextFile(folder.dir + DROP_IN)).split("\n").slice(1, 3), [
      "[engine]",
      'events_logger = "file"',
    ]);
  }
});

const OWN_STORAGE: Readonly<Record<string, readonly [files: Files, variables?: Files]>> = {
  "the user has a storage.conf": [{ [`${OWN}/storage.conf`]: "[storage]\n" }],
  "the driver is btrfs": [{ "/etc/containers/storage.conf": 'driver = "btrfs"\n' }],
  "the device sets the option": [{ "/etc/containers/storage.conf": 'ignore_chown_errors = "false"\n' }],
  "the device sets the variable": [{}, { STORAGE_OPTS: "overlay.mountopt=nodev" }],
  "the user has no subordinate IDs": [{ "/etc/subgid": "" }],
};
for (const [condition, [files, variables]] of Object.entries(OWN_STORAGE)) {
  Deno.test(`configure-podman.sh sets no storage option if ${condition}`, async () => {
    await using folder = await tempFolder();
    assertEquals((await configure(folder.dir, files, variables)).storage, "");
  });
}

const COPY = "/run/overlay-containers/c1/userdata/hosts";
const UNRELATED = "127.0.0.1\tlocalhost\n192.0.2.8\tprinter\n";
const DEVICE_HOSTS = `127.0.1.1  gateway.lan Gateway # the api\n\n192.0.2.7 db\n192.0.2.9 later\n${UNRELATED}`;

/** Prepares a container as the agent and Podman do, and returns its base file. */
async function createContainer(root: string, serviceNames?: readonly string[]): Promise<string | undefined> {
  await writeFiles(root, { "/etc/hosts": DEVICE_HOSTS, [COPY]: "" });
  const content = containerContent(containerOf("api", { extraHosts: [{ name: "db", address: "192.0.2.7" }] }));
  const folder = `${root}/var/lib/harmony-fleet/agent/hosts`;
  const spec = await withBaseHosts({ ...content, name: "api", serviceNames }, folder, `${root}/etc/hosts`);
  const { annotations } = specGenerator(spec, { size: 1 });
  await writeFiles(root, { "/config.json": JSON.stringify({ mounts: [{ source: root + COPY }], annotations }) });
  return spec.baseHostsFile;
}

async function runHook(root: string, status = "created"): Promise<void> {
  const stdin = JSON.stringify({ id: "c1", bundle: root, status });
  await runProgram("sh", [`${SCRIPTS}/filter-hosts.sh`], { stdin, env: { FLEET_ROOT: root } });
}

Deno.test("filter-hosts.sh removes only the device's entries that have the name of a service", async () => {
  await using folder = await tempFolder();
  await createContainer(folder.dir, ["api", "gateway", "db", "localhost"]);
  const kept = `192.0.2.7\tdb\n${UNRELATED}10.89.0.2\tapi\n`;
  await writeFiles(folder.dir, {
    [COPY]: `127.0.1.1\tgateway.lan Gateway\n192.0.2.9\tlater\n${kept}`,
    "/run/networks/aardvark-dns/fleet-1": "10.89.0.1\nc1 10.89.0.2  shop.api,api\nc2 10.89.0.3  shop.later,later\n",
    "/run/networks/aardvark-dns/fleet-2": "10.89.1.1\nc3 10.89.1.2  other.printer,printer\n",
  });
  await runHook(folder.dir);
  assertEquals(await Deno.readTextFile(folder.dir + COPY), `127.0.1.1\tgateway.lan\n${kept}`);
});

Deno.test("filter-hosts.sh leaves an extra host only its own address, with or without a shared network", async () => {
  for (const serviceNames of [["api"], undefined]) {
    await using folder = await tempFolder();
    await createContainer(folder.dir, serviceNames);
    await Deno.mkdir(`${folder.dir}/var/lib/harmony-fleet/agent`, { recursive: true });
    const extra = "192.0.2.7\tdb\n";
    const device = `127.0.1.1\tdb.lan DB\n${extra}${UNRELATED}`;
    await writeFiles(folder.dir, { "/etc/hosts": device, [COPY]: extra + device });
    for (const stage of ["prestart", "poststart"]) {
      await runHook(folder.dir);
      assertEquals(await Deno.readTextFile(folder.dir + COPY), `${extra}127.0.1.1\tdb.lan\n${UNRELATED}`, stage);
    }
  }
});

Deno.test("filter-hosts.sh corrects the copy of a running container without making Podman wait", async () => {
  await using folder = await tempFolder();
  const deviceHosts = `${folder.dir}/etc/hosts`;
  await createContainer(folder.dir, ["api"]);
  await Deno.mkdir(`${folder.dir}/var/lib/harmony-fleet/agent`, { recursive: true });
  await writeFiles(folder.dir, { [COPY]: `127.0.1.1\tapi\n${UNRELATED}` });
  // With a named pipe as the device's file, the hook cannot finish its work before this test writes to that pipe.
  await Deno.remove(deviceHosts);
  await runProgram("mkfifo", [deviceHosts]);
  await runHook(folder.dir, "running");
  await Deno.writeTextFile(deviceHosts, "127.0.1.1 api\n");
  await waitUntil("the corrected copy", async () => await Deno.readTextFile(folder.dir + COPY) === UNRELATED);
});

Deno.test("only a clash gets a base file, which follows the device's file and returns after a loss", async () => {
  await using folder = await tempFolder();
  assertEquals(await createContainer(folder.dir, ["api"]), undefined);
  const base = await createContainer(folder.dir, ["gateway", "db", "later"]) ?? "";
  assertEquals(await Deno.readTextFile(base), DEVICE_HOSTS);
  const baseAfterHook = () => runHook(folder.dir).then(() => Deno.readTextFile(base));
  assertEquals(await baseAfterHook(), `127.0.1.1\tgateway.lan\n${UNRELATED}`);
  assertEquals(await Deno.readTextFile(`${folder.dir}/etc/hosts`), DEVICE_HOSTS);
  await writeFiles(folder.dir, { "/etc/hosts": UNRELATED });
  assertEquals(await baseAfterHook(), UNRELATED);
  await Deno.remove(dirname(base), { recursive: true });
  assertEquals(await baseAfterHook(), UNRELATED);
});

Deno.test("allow-ping.sh adds the agent's group to the range, and takes no group out of it", async () => {
  await using folder = await tempFolder();
  const setting = "/proc/sys/net/ipv4/ping_group_range";
  await writeFiles(folder.dir, { "/bin/id": '#!/bin/sh\n[ "$1" = -u ] && echo 990 || echo 995\n' });
  await Deno.chmod(`${folder.dir}/bin/id`, 0o755);
  const rangeAfter = async (range: string, ...user: string[]) => {
    await writeFiles(folder.dir, { [setting]: `${range}\n` });
    const env = { PATH: `${folder.dir}/bin:/usr/bin:/bin`, FLEET_ROOT: folder.dir };
    await runProgram("sh", [`${SCRIPTS}/allow-ping.sh`, ...user], { env });
    return (await Deno.readTextFile(folder.dir + setting)).trim();
  };
  assertEquals(await rangeAfter("1\t0"), "995 995");
  assertEquals(await rangeAfter("0\t994", "990"), "0 995");
  assertEquals(await rangeAfter("996\t2000"), "995 2000");
  for (const wide of ["0\t2147483647", "995\t995"]) assertEquals(await rangeAfter(wide), wide);
  assertEquals(await rangeAfter("1\t0", "1000"), "1\t0");
});
