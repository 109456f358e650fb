import { assertEquals } from "@std/assert";
import { readMounts } from "./late_mounts.ts";
import { missesMount, type Mount, seesSource } from "./mount_table.ts";

/** Parses `TARGET NUMBER [ROOT [TYPE]]`. */
function mountOf(line: string): Mount {
  const [target = "", number = "", fsroot = "/", fstype = "ext4"] = line.split(" ");
  return { target, "maj:min": number, fsroot, fstype };
}

/** The device's mounts besides its root, and the container's mount of `/srv/usb/films`. */
type Situation = readonly [device: readonly string[], seen: string];

const BARE = "/media 8:1 /srv/usb/films";
const MISSED: Readonly<Record<string, Situation>> = {
  "a disk is mounted on the source": [["/srv/usb/films 9:1"], BARE],
  "a disk is mounted above the source": [["/srv/usb 9:1"], BARE],
  "the bare folder is on another partition": [["/srv 8:2", "/srv/usb 9:1"], "/media 8:2 /usb/films"],
  "a folder of the same disk is mounted": [["/srv/usb 8:1 /data"], BARE],
  "the mount point was created again": [["/srv/usb 9:1"], `${BARE}//deleted`],
  "the disk is back under another number": [["/srv/usb 9:17"], "/media 9:1 /films"],
  "the lost disk lingers in a second mount": [["/export 9:1 /new", "/srv/usb/films 9:17"], "/media 9:1"],
  "an NFS share is back": [["/srv/usb 0:61 / nfs4"], "/media 0:60 / nfs4"],
  "an automount has happened": [["/srv/usb/films 0:40 / autofs", "/srv/usb/films 9:1"], "/media 0:40 / autofs"],
  "the target is behind a symlink": [["/srv/usb 9:1"], "/run/media 8:1 /srv/usb/films"],
};
const NOT_MISSED: Readonly<Record<string, Situation>> = {
  "nothing is mounted": [[], BARE],
  "the container has the disk": [["/srv/usb 9:1"], "/media 9:1 /films"],
  "the container has the NFS share": [["/srv/usb 0:60 / nfs4"], "/media 0:60 / nfs4"],
  "the disk is unmounted": [[], "/media 9:1 /films"],
  "the disk is unmounted from another partition": [["/srv 8:2"], "/media 9:1 /films"],
  "a folder of another disk is unmounted": [["/ssd 9:1", "/srv/usb 8:2"], "/media 9:1 /films"],
  "an automount has expired": [["/srv/usb 0:40 / autofs"], "/media 9:1 /films"],
  "the source was replaced on its disk": [["/srv/usb 9:1"], "/media 9:1 /films//deleted"],
  "the source was renamed on its disk": [["/srv/usb 9:1"], "/media 9:1 /old"],
  "a disk is mounted below the source": [["/srv/usb/films/new 9:1"], BARE],
  "a disk is mounted on a similar name": [["/srv/us 9:1"], BARE],
};

for (const [expected, situations] of [[true, MISSED], [false, NOT_MISSED]] as const) {
  for (const [condition, [device, seen]] of Object.entries(situations)) {
    Deno.test(`missesMount() is ${expected} if ${condition}`, () => {
      const container = ["/ 0:50 / overlay", "/dev 0:51 / tmpfs", seen].map(mountOf);
      const tables = { device: ["/ 8:1", ...device].map(mountOf), container };
      assertEquals(missesMount("/srv/usb/films", "/media", tables), expected);
    });
  }
}

Deno.test("seesSource() understands the real mount table, and a process that has ended misses no mount", async () => {
  const device = await readMounts(Deno.pid);
  assertEquals(seesSource("/proc", { device, container: device }), true);
  const impossiblePid = 2 ** 30;
  assertEquals(missesMount("/proc", "/proc", { device, container: await readMounts(impossiblePid) }), false);
});
