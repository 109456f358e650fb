/**
 * A container of busybox that prints what its settings have done, for tests on a real Podman. It needs a secret `key`.
 *
 * @module
 */
import { GZIP_FILE_MAX_BYTES } from "../../contracts/containers/container_settings.ts";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { gzipText, packFiles } from "../../lib/packed_files.ts";

/** Each command, and the line that it must print. */
const PROBES = [
  ["cat app.conf", "größe = 1"],
  ["cat /data/conf/packed", "inside a volume"],
  ["cat /etc/app/key", "s3cr3t"],
  ["cat /run/secrets/key", "s3cr3t"],
  ["busybox stat -c '%a %u %g' /etc/app/key", "400 1000 70"],
  ["busybox od -An -tx1 private", " 00 01 ff"],
  ["busybox stat -c '%a %u %g' private", "600 1000 1000"],
  ["busybox wc -w <empty", "0"],
  ["busybox wc -c <large", `${GZIP_FILE_MAX_BYTES}`],
  ["busybox touch /tmp/x 2>/dev/null || echo read-only", "read-only"],
  ["busybox touch /cache/x && busybox stat -f -c %b /cache | busybox awk '{print $1 / 256}'", "2"],
  ["busybox touch /dev/shm/x && busybox stat -f -c %b /dev/shm | busybox awk '{print $1 / 256}'", "8"],
  ["busybox head -c 3 /dev/radio | busybox wc -c", "3"],
  ["busybox hostname", "probe_1"],
  ["busybox awk '$2 == \"plc\" {print $1}' /etc/hosts", "192.0.2.7"],
  ['busybox awk \'$2 == "device" && $1 ~ /^[0-9.]+$/ {print "an address"}\' /etc/hosts', "an address"],
  ['busybox awk \'/CapBnd|NoNewPrivs/ {printf "%s ", $2} END {print ""}\' /proc/self/status', "0000000000000020 1 "],
  ["echo $(ulimit -Sn) $(ulimit -Hn)", "256 512"],
] as const;

export const SETTINGS_PROBE_OUTPUT: readonly string[] = PROBES.map(([, line]) => line);

const KEY = { name: "key", mode: "0400", uid: 1_000, gid: 70 };

export const SETTINGS_PROBE: WorkloadContainer = {
  name: "probe",
  image: "localhost/app:1",
  command: ["/bin/sh", "-c", PROBES.map(([command]) => command).join("\n")],
  restartPolicy: "no",
  user: "1000:1000",
  volumes: [{ type: "named", source: "probe", target: "/data" }],
  secrets: [{ ...KEY, target: "/etc/app/key" }, KEY],
  files: [
    { target: "/etc/app/app.conf", content: "größe = 1\n" },
    { target: "/etc/app/private", base64: "AAH/", mode: "0600", uid: 1_000, gid: 1_000 },
    { target: "/etc/app/empty", content: "" },
    { target: "/etc/app/large", gzip: gzipText(new Uint8Array(GZIP_FILE_MAX_BYTES)) },
  ],
  packedFiles: packFiles([{ target: "/data/conf/packed", content: "inside a volume\n" }]),
  devices: [{ source: "/dev/zero", target: "/dev/radio" }],
  hostname: "probe_1",
  extraHosts: [{ name: "plc", address: "192.0.2.7" }, { name: "device", address: "host-gateway" }],
  capabilities: { add: ["KILL"], drop: ["ALL"] },
  tmpfs: [{ target: "/cache", sizeMiB: 2, mode: "1777" }],
  shmSizeMiB: 8,
  readOnlyRoot: true,
  noNewPrivileges: true,
  ulimits: [{ name: "nofile", soft: 256, hard: 512 }, { name: "nproc", soft: 1_024, hard: 1_024 }],
  workingDir: "/etc/app",
  stopSignal: "SIGINT",
};
