import { isDeepStrictEqual } from "node:util";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { gzipText, packFiles } from "../../lib/packed_files.ts";
import { workload } from "./deployment_documents.ts";

/** A container with every member of entry schema 4 and later. It depends on one named `metrics`. */
export const STACK_CONTAINER: WorkloadContainer = {
  name: "broker",
  image: "registry.example/broker:2",
  sharedNetwork: true,
  secrets: [{ name: "password", target: "/etc/broker/password", mode: "0400", uid: 1883, gid: 1883 }],
  aliases: ["mqtt", "Home_Broker.local"],
  hostname: "broker-1",
  extraHosts: [{ name: "device", address: "host-gateway" }, { name: "plc", address: "192.0.2.7" }],
  dependsOn: [{ name: "metrics", condition: "started" }],
  files: [
    { target: "/etc/broker/broker.conf", content: "listener 1883\n" },
    { target: "/etc/broker/.key", base64: "AAEC/w==", mode: "0600", uid: 1883, gid: 1883 },
    { target: "/etc/broker/large", gzip: gzipText(new Uint8Array(9)) },
  ],
  volumes: [{ type: "named", source: "broker", target: "/data", uid: 1883, gid: 1883 }, {
    type: "named",
    source: "rules",
    target: "/rules",
    checkout: {
      files: [
        { target: "/main.rules", content: "allow\n" },
        { target: "/bin/check", base64: "AAEC/w==", mode: "0755" },
        { target: "/large", gzip: gzipText(new Uint8Array(9)) },
      ],
      packedFiles: packFiles([{ target: "/more.rules", content: "deny\n" }]),
    },
  }, {
    type: "named",
    source: "state",
    target: "/etc/broker/state.json",
    checkout: { files: [{ target: "/state.json", content: "{}" }] },
    file: "/state.json",
  }],
  packedFiles: packFiles([{ target: "/etc/broker/acl", content: "topic #\n" }]),
  devices: [{ source: "/dev/serial/by-id/usb-Radio_1.0-if00", target: "/dev/ttyACM0" }, { source: "/dev/bus/usb" }],
  deviceEnv: { SITE: { from: "label", label: "example.com/site", default: "none" } },
  capabilities: { add: ["NET_ADMIN"], drop: ["ALL"] },
  sysctls: { "net.ipv4.ip_forward": "1" },
  tmpfs: [{ target: "/cache", sizeMiB: 8, mode: "1777" }],
  limits: { processes: 4_096 },
  shmSizeMiB: 16,
  readOnlyRoot: true,
  noNewPrivileges: true,
  ulimits: [{ name: "nofile", soft: 512, hard: 1_024 }],
  workingDir: "/etc/broker",
  stopSignal: "SIGINT",
  init: true,
};

/** A workload with every member of every entry schema. */
export const WHOLE_WORKLOAD = { containers: [...workload.containers, STACK_CONTAINER] };

/** The optional members of that workload, below `path`, that a rule asks for. */
export function neededByRule(path: string): string[] {
  const contents = ["files[].content", "files[].base64", "files[].gzip"];
  const members = [
    "sharedNetwork",
    ...contents,
    ...contents.map((one) => `volumes[].checkout.${one}`),
    "volumes[].checkout",
    "deviceEnv.SITE.label",
  ];
  return members.map((member) => `${path}containers[].${member}`);
}

/**
 * The fields of {@link WHOLE_WORKLOAD}'s containers, such as `healthCheck.restart`, whose values make no difference to what
 * `convert` returns.
 */
export function fieldsIgnoredBy(convert: (container: WorkloadContainer) => unknown): string[] {
  const ignored = new Set<string>();
  for (const container of WHOLE_WORKLOAD.containers as WorkloadContainer[]) {
    for (const { changed, path } of withOneChange(container)) {
      if (isDeepStrictEqual(convert(changed as WorkloadContainer), convert(container))) ignored.add(path.join("."));
    }
  }
  return [...ignored].sort();
}

/** One copy for each plain value in `value`, in which that value differs, with the names that lead to it. */
function withOneChange(value: unknown, path: readonly string[] = []): { path: readonly string[]; changed: unknown }[] {
  if (typeof value === "boolean") return [{ path, changed: !value }];
  if (typeof value === "number") return [{ path, changed: value + 1 }];
  if (typeof value === "string") return [{ path, changed: `1${value}` }];
  if (Array.isArray(value)) {
    return value.flatMap((item, index) =>
      withOneChange(item, path).map((copy) => ({ ...copy, changed: value.with(index, copy.changed) }))
    );
  }
  const members = value as object;
  return Object.entries(members).flatMap(([name, member]) =>
    withOneChange(member, [...path, name]).map((copy) => ({ ...copy, changed: { ...members, [name]: copy.changed } }))
  );
}
