import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { existsSync } from "node:fs";
import { runProgram } from "../../../testing/run_program.ts";
import { DockerDevice, SCRIPT } from "./docker_device.ts";

const DATA = "./data=shop_data";
const COPY = "volumes/shop_data/_data";

async function assertCopies(device: DockerDevice, argument = DATA): Promise<void> {
  const { code, err, out } = await device.copy(argument);
  assertEquals([code, err], [0, ""]);
  assertStringIncludes(out, "All data is copied");
  assertEquals(await device.describe(COPY), await device.describe("data"));
  assertEquals(device.names("volumes/shop_data"), ["_data", "fleet-copied", "fleet-copied-from"]);
}

/** Asserts that the script fails with one line, and changes no volume. */
async function assertRefuses(device: DockerDevice, message: string, args = [DATA], exitCode = 1): Promise<void> {
  const before = await device.describe("volumes");
  const { code, err } = await device.copy(...args);
  assertStringIncludes(err, message);
  assertMatch(err, /^copy-docker-data\.sh: .*\n$/);
  assertEquals(code, exitCode);
  assertEquals(await device.describe("volumes"), before);
}

Deno.test("a folder arrives with its modes, links and times, and stays as it was", async () => {
  await using device = await DockerDevice.create();
  const changeTimes = () => device.sh("find data -printf '%p %C@\\n'");
  const before = await changeTimes();
  await assertCopies(device);
  assertEquals(await changeTimes(), before);
});

Deno.test("the agent's record lists every copied path that is no folder", async () => {
  await using device = await DockerDevice.create();
  await assertCopies(device);
  const record = await Deno.readTextFile(`${device.dir}/volumes/shop_data/fleet-copied`);
  const paths = [".a name\nwith two lines", "flows.json", "lib/rows", "link", "pipe", "same-rows"];
  assertEquals(record.split(/(?<=\0)/).sort(), paths.map((path) => `./${path}\0`));
});

Deno.test("a single file arrives alone in its volume, and is recorded", async () => {
  await using device = await DockerDevice.create();
  const argument = "./data/flows.json=shop_data";
  assertStringIncludes((await device.copy(argument)).out, "Copying");
  assertEquals(device.names(COPY), ["flows.json"]);
  const describe = (folder: string) => device.sh(`cd ${folder}; stat -c '%a %u:%g %Y' flows.json; cat flows.json`);
  assertEquals(await describe(COPY), await describe("data"));
  assertEquals(await Deno.readTextFile(`${device.dir}/volumes/shop_data/fleet-copied`), "./flows.json\0");
  assertStringIncludes((await device.copy(argument)).out, "already copied");
});

Deno.test("a Podman that has never had a volume gets the copy", async () => {
  await using device = await DockerDevice.create();
  await device.sh("rmdir volumes");
  await assertCopies(device);
});

Deno.test("a sparse file stays sparse", async () => {
  await using device = await DockerDevice.create();
  await device.sh("truncate --size 8G data/sparse");
  assertEquals((await device.copy(DATA)).code, 0);
  const { blocks, size } = await Deno.stat(`${device.dir}/${COPY}/sparse`);
  assertEquals([blocks, size], [0, 8 * 1024 ** 3]);
});

Deno.test("a source may be a Docker volume, a container's mount, or a folder as people type it", async () => {
  await using device = await DockerDevice.create();
  await device.set("docker-volume-shop_db", `local||${device.dir}/data`);
  await device.mount({ source: "data", volume: "shop_db" });
  await device.sh("ln -s data 'a=b: c\\d'");
  const absolute = `${device.dir}/data`;
  for (const source of ["shop_db", "shop-app-1:/data", "shop-app-1:/data/", "data/", absolute, "./a=b: c\\d"]) {
    await assertCopies(device, `${source}=shop_data`);
    await device.sh("rm -r volumes/shop_data");
  }
});

Deno.test("a second run leaves what the application has written since", async () => {
  await using device = await DockerDevice.create();
  await assertCopies(device);
  await device.sh(`echo later >${COPY}/flows.json`);
  await device.set("podman-containers", "shop.app");
  await device.set("free", "0 90000 0");
  const { code, out } = await device.copy(DATA);
  assertEquals([code, out], [0, "./data is already copied to shop_data\nAll data is copied\n"]);
  assertEquals(await device.sh(`cat ${COPY}/flows.json`), "later\n");
});

Deno.test("a volume that is empty, or was emptied, is filled", async () => {
  await using device = await DockerDevice.create();
  await device.sh(`mkdir -p ${COPY}`);
  await assertCopies(device);
  await device.sh(`find ${COPY} -mindepth 1 -delete`);
  await assertCopies(device);
});

Deno.test("an empty folder is copied once", async () => {
  await using device = await DockerDevice.create();
  await device.sh("find data -mindepth 1 -delete");
  await assertCopies(device);
  assertStringIncludes((await device.copy(DATA)).out, "already copied");
});

Deno.test("a volume with other data is refused, and so is a copy whose source has changed since", async () => {
  await using device = await DockerDevice.create();
  await device.sh(`mkdir -p ${COPY}; touch ${COPY}/.hidden`);
  await assertRefuses(device, "cannot copy to shop_data: it holds other data");
  await device.sh("rm -r volumes/shop_data");
  await assertCopies(device);
  await device.sh("echo '{}' >data/flows.json; touch -d 2020-02-02 data/flows.json");
  await assertRefuses(device, "podman volume rm shop_data");
});

Deno.test("an empty volume is refused if a container mounts it, or if its data is elsewhere", async () => {
  await using device = await DockerDevice.create();
  await device.sh(`mkdir -p ${COPY}`);
  await device.set("podman-volume-device", "/dev/sdb1");
  await assertRefuses(device, "it is a mount of /dev/sdb1");
  await device.set("podman-containers", "shop.app\nshop.web");
  await assertRefuses(device, "the container shop.app mounts it");
});

Deno.test("a source is refused while a container uses it, or may after a reboot", async () => {
  await using device = await DockerDevice.create();
  await device.sh("ln -s data alias");
  for (const source of ["data", "data/lib", "alias", "."]) {
    await device.mount({ source, isRunning: true });
    await assertRefuses(device, "the container shop-app-1 uses it");
  }
  for (const restart of ["always", "unless-stopped", "on-failure"]) {
    await device.mount({ source: "data", restart });
    await assertRefuses(device, "docker update --restart=no shop-app-1");
  }
});

Deno.test("a folder is refused while a container uses it through a volume that binds the folder", async () => {
  await using device = await DockerDevice.create();
  await device.set("docker-volume-shop_db", `local|${device.dir}/data|${device.dir}/docker/_data`);
  await device.mount({ source: "docker/_data", volume: "shop_db", isRunning: true });
  await assertRefuses(device, "the container shop-app-1 uses it");
});

Deno.test("a container may run if it mounts another folder, or only reads a folder above the source", async () => {
  await using device = await DockerDevice.create();
  for (const mount of [{ source: "data-2" }, { source: "dat" }, { source: ".", isWritable: false }]) {
    await device.mount({ ...mount, isRunning: true, restart: "always" });
    await assertCopies(device);
  }
});

Deno.test("a source is refused while any process has one of its files open", async () => {
  await using device = await DockerDevice.create();
  using _file = await Deno.open(`${device.dir}/data/lib/rows`);
  await assertRefuses(device, `process ${Deno.pid} has one of its files open`);
});

Deno.test("a Docker that does not answer is refused, but folders need no Docker", async () => {
  await using device = await DockerDevice.create();
  await device.set("docker-is-down", "");
  await assertRefuses(device, "Docker does not answer");
  await device.sh("rm bin/docker");
  await assertCopies(device);
});

Deno.test("an owner that containers cannot have is refused", async () => {
  await using device = await DockerDevice.create();
  if (Deno.uid() === 0) await device.sh("chown 70000 data/flows.json");
  const { gid, uid } = await Deno.stat(`${device.dir}/data/flows.json`);
  const highest = Math.max(uid ?? 0, gid ?? 0);
  await device.set("id-map", `0 997 1\n1 100000 ${highest - 1}`);
  await assertRefuses(device, `belongs to ${uid}:${gid}, but containers have no owner above ${highest - 1}`);
  await device.set("id-map", `0 997 1\n1 100000 ${highest}`);
  await assertCopies(device);
});

Deno.test("nothing is copied unless all sources fit, with room to spare", async () => {
  await using device = await DockerDevice.create();
  const both = [DATA, "./data/lib=shop_lib"];
  await device.set("free", "101 90000 80000");
  await assertRefuses(device, "has 101 MiB free, but needs 102 MiB", both);
  await device.set("free", "102 90000 1000");
  await assertRefuses(device, "has room for 1000 more files", both);
  await device.set("free", "102 0 0");
  assertEquals((await device.copy(...both)).code, 0);
  assertEquals([device.names(COPY), device.names("volumes/shop_lib/_data")], [device.names("data"), ["rows"]]);
});

Deno.test("a disk that fills during the copy gets its space back, and the volume stays empty", async () => {
  await using device = await DockerDevice.create();
  await device.set("hook", `[ "\${2-}" != tar ] || { trap '' XFSZ; ulimit -f 8; }`);
  const { code, err } = await device.copy(DATA);
  assertEquals(code, 1);
  assertStringIncludes(err, "tar failed; shop_data stays empty");
  assertEquals(await device.sh("find volumes/shop_data -mindepth 1"), `${COPY}\n`);
  await device.set("hook", "");
  await assertCopies(device);
});

Deno.test("a source that changes during the copy leaves the volume empty", async () => {
  await using device = await DockerDevice.create();
  await device.set("hook", `[ "\${2-}" != mkdir ] || echo more >>"$DEVICE/data/lib/rows"`);
  const { code, err } = await device.copy(DATA);
  assertEquals(code, 1);
  assertStringIncludes(err, "it changed during the copy");
  assertEquals(device.names(COPY), []);
});

Deno.test("the data is on the disk before it enters the volume, and the record follows the data", async () => {
  await using device = await DockerDevice.create();
  await assertCopies(device);
  const steps = await device.sh(
    String.raw`sed -n '/^unshare tar/,$ { s/^unshare \(mv\).*\//\1 /; s/^unshare \([a-z]*\).*/\1/; p }' steps`,
  );
  const wanted = "tar,tee,tee,sync,mv _data,mv fleet-copied,mv fleet-copied-from,rmdir,sync,sync";
  assertEquals(steps.trim().split("\n").join(), wanted);
});

/** Kills the script before its change of this number. If that change unpacks the files, half of it is done. */
function killAt(step: number): string {
  return `if [ "$(grep -Ecv '^(info|ps|unshare cat|volume exists|volume inspect)' "$DEVICE/steps")" = ${step} ]; then
    [ "\${2-}" != tar ] || { shift; head -c 30000 | "$@" || :; }
    kill -KILL 0
  fi`;
}

Deno.test("a rerun finishes a copy that was killed at any step", async () => {
  await using device = await DockerDevice.create();
  const source = await device.describe("data");
  // Each run starts with what an interrupted copy leaves, so that the steps include clearing that away.
  const reset = `rm -rf volumes/shop_data; : >steps
    mkdir -p ${COPY} volumes/shop_data/fleet-copying/data/half
    touch volumes/shop_data/fleet-copying/fleet-copied-from`;
  for (let step = 1;; step++) {
    await device.sh(reset);
    await device.set("hook", killAt(step));
    if ((await device.copy(DATA)).code === 0) return assert(step > 15, `there were only ${step} steps`);
    const isFilled = existsSync(`${device.dir}/${COPY}`) && device.names(COPY).length > 0;
    if (isFilled) assertEquals(await device.describe(COPY), source, `half a copy at step ${step}`);
    await device.set("hook", "");
    await assertCopies(device);
  }
});

Deno.test("a rerun does not take a deployment's data for its own interrupted copy", async () => {
  await using device = await DockerDevice.create();
  await device.set("hook", `[ "\${2-}" != mv ] || kill -KILL 0`);
  await device.copy(DATA);
  await device.set("hook", "");
  await device.sh(`echo new >${COPY}/database`);
  assertStringIncludes((await device.copy(DATA)).err, "it holds other data");
  assertEquals(device.names(COPY), ["database"]);
});

Deno.test("only one copy runs at a time", async () => {
  await using device = await DockerDevice.create();
  using storage = await Deno.open(`${device.dir}/volumes`);
  await storage.lock(true);
  await assertRefuses(device, "another copy-docker-data.sh is running");
});

Deno.test("a wrong command line gets one line and the exit code 64", async () => {
  await using device = await DockerDevice.create();
  const cases: [string[], string][] = [
    [[], "name at least one SOURCE=VOLUME"],
    [["./data", "shop_data"], '"./data" is not SOURCE=VOLUME'],
    [["./data="], "is not SOURCE=VOLUME"],
    [["=shop_data"], "is not SOURCE=VOLUME"],
    [["--force", DATA], "unknown option --force"],
    [["./data=../up"], '"../up" is not a volume\'s name'],
    [["./data=-x"], "is not a volume's name"],
    [[DATA, "./data/lib=shop_data"], "the volume shop_data is named twice"],
  ];
  for (const [args, message] of cases) await assertRefuses(device, message, args, 64);
});

Deno.test("one wrong source stops the copy of all", async () => {
  await using device = await DockerDevice.create();
  await device.set("docker-volume-nfs", "local|:/exports/shop|/nowhere");
  await device.set("docker-volume-plugin", "rclone||/nowhere");
  const cases = {
    "./missing": "there is no such folder or file",
    "./data/pipe": "it is not a folder or a regular file",
    ".": "it contains the agent's volumes",
    "data": "write ./data for a folder",
    "shop-app-1:/data": "Docker has no container shop-app-1 with a mount at /data",
    "nfs": "its data is on :/exports/shop",
    "plugin": "its data is on the driver rclone",
  };
  for (const [source, message] of Object.entries(cases)) {
    await assertRefuses(device, message, [DATA, `${source}=other`]);
  }
});

Deno.test("the script needs root and the agent's user", async () => {
  await using device = await DockerDevice.create();
  await device.set("hook", "exit 125");
  await assertRefuses(device, "Podman does not work for fleet-agent; first run install.sh --podman");
  await device.sh("ln -sf /bin/false bin/getent");
  await assertRefuses(device, "there is no user fleet-agent");
  await device.set("uid", "1000");
  await assertRefuses(device, "run this as root");
});

Deno.test("the script also starts under sh", async () => {
  assertStringIncludes(await runProgram("sh", [SCRIPT, "--help"]), "usage: copy-docker-data.sh SOURCE=VOLUME");
});
