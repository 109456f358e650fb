/**
 * A container's settings: names, start order, files, devices and kernel settings.
 *
 * @module
 */
import {
  decodeError,
  type Decoder,
  flag,
  integer,
  list,
  map,
  object,
  type ObjectOf,
  oneOf,
  optional,
  refined,
  text,
} from "../core/codec.ts";
import {
  containerName,
  containerPath,
  devicePath,
  deviceTarget,
  environmentName,
  mountTarget,
  NO_DOT_SEGMENTS,
} from "./container_formats.ts";
import { labelKey, shortText } from "../core/formats.ts";
import { CONTAINER_MEMORY_MAX_MIB, WORKLOAD_MAX_BYTES } from "../core/limits.ts";
import { described, keyedBy, withRules } from "../core/schema.ts";

/** Maximum number of aliases per container. */
const ALIASES_MAX = 16;
/**
 * Maximum number of containers that one container waits for. With more, the CEL rules would exceed Kubernetes' cost
 * limit.
 */
const DEPENDENCIES_MAX = 16;
/** Maximum number of files per container, in `files` and again in `packedFiles`. Each is a mount. */
export const FILES_MAX = 128;
/** Maximum length of a file's content and of `packedFiles`, in characters. It leaves room for the rest of a workload. */
export const FILE_MAX_CHARS = WORKLOAD_MAX_BYTES - 8 * 1_024;
/**
 * Maximum uncompressed size of a file that is gzipped individually, in bytes. Podman stores files as secrets, and has
 * this limit for them.
 */
export const GZIP_FILE_MAX_BYTES = 511_999;
/** Maximum number of items in each of a container's `devices`, `sysctls`, `tmpfs`, `extraHosts` and `deviceEnv`. */
const SETTINGS_MAX = 32;
/** Maximum length of a host name, in characters (RFC 1035). */
const HOST_NAME_MAX_CHARS = 253;
/** Maximum length of a container's own host name, in characters: Linux's HOST_NAME_MAX. */
const OWN_HOST_NAME_MAX_CHARS = 64;
/** Highest user or group ID that a rootless container has with the usual 65,536 subordinate IDs. */
export const OWNER_ID_MAX = 65_535;

/** The address in `extraHosts` that stands for the device. */
export const HOST_GATEWAY = "host-gateway";
export const FILE_MODE_DEFAULT = "0644";
/** The default file mode of a mounted secret, as in Podman: any user in the container can read it. */
export const SECRET_MODE_DEFAULT = "0444";

/**
 * The Linux capabilities that a container may add, without the prefix `CAP_`. SYS_ADMIN is left out: with it a
 * container is as good as privileged.
 */
export const ADDABLE_CAPABILITIES: readonly string[] = `AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF
  CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE
  MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID
  SYSLOG SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG
  WAKE_ALARM`.split(/\s+/);

/** Linux's resource limits, as `ulimit` and Compose name them. */
const ULIMITS: readonly string[] =
  "as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack".split(" ");

/** The signals that programs stop on, with their numbers on x86_64 and aarch64. */
export const STOP_SIGNALS: Readonly<Record<string, number>> = {
  SIGHUP: 1,
  SIGINT: 2,
  SIGQUIT: 3,
  SIGKILL: 9,
  SIGUSR1: 10,
  SIGUSR2: 12,
  SIGTERM: 15,
  SIGWINCH: 28,
  SIGPWR: 30,
  "SIGRTMIN+3": 37,
};

/** Decodes a host name. Underscores are not valid in DNS host names, but stacks use them and resolvers accept them. */
const hostName = (maxChars: number) =>
  text({
    what: "a host name (letters, digits, _ and inner . -)",
    maxChars,
    pattern: /^\w(?:[\w-]*\w)?(?:\.\w(?:[\w-]*\w)?)*$/,
  });

/**
 * Decodes a file mode. It is text, because YAML reads 0644 as a decimal or an octal number, depending on its version.
 */
const mode = text({ what: 'an octal mode in quotes, such as "0644"', maxChars: 4, pattern: /^[01]?[0-7]{3}$/ });
const base64 = text({ what: "base64 on one line", maxChars: FILE_MAX_CHARS, pattern: /^[A-Za-z0-9+/]+={0,2}$/ });
export const paddedBase64 = withRules(
  refined(base64, (value, path) => {
    if (value.length % 4 !== 0) throw decodeError(path, "is incomplete: the length of base64 is a multiple of 4");
    return value;
  }),
  { rule: "size(self) % 4 == 0", message: "must have a length that is a multiple of 4" },
);
const sizeMiB = integer(1, CONTAINER_MEMORY_MAX_MIB);

const dependency = object({
  name: described("Another container of the deployment.", containerName),
  condition: described(
    "What to wait for. Default 'started'. For 'healthy', the other container needs a healthCheck. For " +
      "'completed', which is an exit with code 0, it needs the restartPolicy 'no' or 'on-failure'.",
    optional(oneOf(["started", "healthy", "completed"])),
  ),
});

/** Returns the decoders of a mounted file's `mode`, `uid` and `gid`. */
export function fileAccess(defaultMode: string) {
  return {
    mode: described(`The permissions. Default '${defaultMode}'.`, optional(mode)),
    uid: described("The owner in the container. Default 0.", optional(integer(0, OWNER_ID_MAX))),
    gid: described("The group in the container. Default 0.", optional(integer(0, OWNER_ID_MAX))),
  };
}

/** The three ways to give a file's content. */
export const FILE_CONTENT = {
  content: described(
    "The content, as text. An empty file gets one line break.",
    optional(text({ what: "text", maxChars: FILE_MAX_CHARS, minChars: 0 })),
  ),
  base64: described("The content, if it is not text.", optional(paddedBase64)),
  gzip: described(
    `The content, compressed with gzip, in base64. It may expand to ${GZIP_FILE_MAX_BYTES} bytes.`,
    optional(base64),
  ),
};
const ONE_CONTENT = "must have exactly one of content, base64 and gzip";

/** Makes the decoder of a file require exactly one of {@link FILE_CONTENT}. */
export function withOneContent<File extends ObjectOf<typeof FILE_CONTENT>>(shape: Decoder<File>): Decoder<File> {
  const checked = refined(shape, (value, path) => {
    const contents = [value.content, value.base64, value.gzip].filter((content) => content !== undefined);
    if (contents.length !== 1) throw decodeError(path, ONE_CONTENT);
    return value;
  });
  return withRules(checked, {
    rule: "has(self.gzip) ? !has(self.content) && !has(self.base64) : has(self.content) != has(self.base64)",
    message: ONE_CONTENT,
  });
}

const file = withOneContent(object({
  target: described("The file's path in the container. It may lie inside a volume.", mountTarget),
  ...FILE_CONTENT,
  ...fileAccess(FILE_MODE_DEFAULT),
}));
/** Decodes `files`, and what `packedFiles` unpacks to. */
export const containerFiles = list(file, FILES_MAX);

const device = object({
  source: described("A device node, a link to one, or a folder of them.", devicePath),
  target: described("The path in the container. Defaults to the source.", optional(deviceTarget)),
});

function capabilityList(names: readonly string[]) {
  const capability = text({
    what: "a capability such as NET_ADMIN",
    maxChars: 32,
    check: (name) => {
      if (names.includes(name)) return undefined;
      return name === "ALL" || name === "SYS_ADMIN"
        ? `is ${name}, which would make the container privileged`
        : "is not a capability such as NET_ADMIN, in capitals and without CAP_";
    },
  });
  return optional(list(described("A capability.", capability, { enum: names }), names.length));
}
const capabilities = object({
  add: described(
    "Capabilities to add to Podman's defaults: any except SYS_ADMIN.",
    capabilityList(ADDABLE_CAPABILITIES),
  ),
  drop: described(
    "Capabilities to remove from Podman's defaults, or ALL.",
    capabilityList([...ADDABLE_CAPABILITIES, "SYS_ADMIN", "ALL"]),
  ),
});

const sysctlName = text({ what: "a sysctl that begins with net.", maxChars: 128, pattern: /^net(?:\.[\w-]+)+$/ });

const tmpfs = object({
  target: described("The path in the container.", mountTarget),
  sizeMiB: described("The most that it holds, in MiB. Defaults to half of the device's memory.", optional(sizeMiB)),
  mode: described("The permissions of its root. Defaults to those in the image.", optional(mode)),
});

const extraHost = object({
  name: described("The name to resolve.", hostName(HOST_NAME_MAX_CHARS)),
  address: described(
    `An IP address, or '${HOST_GATEWAY}' for the device.`,
    text({ what: `an IP address or ${HOST_GATEWAY}`, maxChars: 45, pattern: /^(?:[0-9A-Fa-f.:]+|host-gateway)$/ }),
  ),
});

const ulimitShape = object({
  name: described("The resource.", oneOf(ULIMITS)),
  soft: described("The limit in force.", integer(0)),
  hard: described("How far the program may raise it. At most the hard limit of Podman's user.", integer(0)),
});
const ulimit = withRules(
  refined(ulimitShape, (value, path) => {
    if (value.soft > value.hard) throw decodeError(`${path}.soft`, `is ${value.soft}, at most hard: ${value.hard}`);
    return value;
  }),
  { rule: "self.soft <= self.hard", message: "soft must not exceed hard" },
);

const deviceValueShape = object({
  from: described("Whether the value is the device's id, or one of its labels.", oneOf(["id", "label"])),
  label: described("The label's key.", optional(labelKey)),
  default: described("The value on a device without that label.", optional(shortText)),
});
const LABEL_MEMBERS = "must have label with from: label, and neither label nor default with from: id";
const deviceValue = withRules(
  refined(deviceValueShape, (value, path) => {
    const isValid = value.from === "label" ? value.label !== undefined : (value.label ?? value.default) === undefined;
    if (!isValid) throw decodeError(path, LABEL_MEMBERS);
    return value;
  }),
  { rule: "self.from == 'label' ? has(self.label) : !has(self.label) && !has(self.default)", message: LABEL_MEMBERS },
);

export const CONTAINER_SETTINGS = {
  // `sharedNetwork` is a separate field and not a new value of `networkMode`, because a new value would break code that
  // uses the library's types.
  sharedNetwork: described(
    "Whether it joins the deployment's own network, where containers find each other by name. Default false.",
    optional(flag),
  ),
  aliases: described(
    "Additional names of the container in the deployment's network, besides its name and hostname.",
    optional(list(hostName(HOST_NAME_MAX_CHARS), ALIASES_MAX)),
  ),
  hostname: described(
    "Its own host name, which is also a name in the deployment's network. By default, the agent derives one from the device's id, " +
      "and keeps it through changes. Copying a device's disk copies these host names too.",
    optional(hostName(OWN_HOST_NAME_MAX_CHARS)),
  ),
  extraHosts: described("Lines for its /etc/hosts.", optional(list(extraHost, SETTINGS_MAX))),
  dependsOn: described(
    "The containers that it waits for before it starts. They must not form a cycle.",
    optional(list(dependency, DEPENDENCIES_MAX)),
    keyedBy("name"),
  ),
  files: described("Configuration files, each mounted at its own target.", optional(containerFiles), keyedBy("target")),
  packedFiles: described(
    "Files that would not fit otherwise: a list like 'files' without 'gzip', as JSON of up to 1 MiB, " +
      "compressed with gzip, in base64.",
    optional(paddedBase64),
  ),
  devices: described("Hardware that root has granted at installation.", optional(list(device, SETTINGS_MAX))),
  deviceEnv: described(
    "Environment variables whose values differ by device.",
    optional(map(environmentName, deviceValue, SETTINGS_MAX)),
  ),
  capabilities: described(
    "Linux capabilities, named without CAP_. With SYS_PTRACE and a bind of /proc, a container can read the " +
      "device's key.",
    optional(capabilities),
  ),
  sysctls: described(
    "Kernel settings of the container's own network.",
    optional(map(sysctlName, shortText, SETTINGS_MAX)),
  ),
  tmpfs: described(
    "Folders in memory, each at its own target.",
    optional(list(tmpfs, SETTINGS_MAX)),
    keyedBy("target"),
  ),
  shmSizeMiB: described("The size of /dev/shm, in MiB. Default 64.", optional(sizeMiB)),
  readOnlyRoot: described(
    "Whether the image's files are read-only. Default false. If true, 'files' are read-only too, and cannot " +
      "be executed.",
    optional(flag),
  ),
  noNewPrivileges: described(
    "Whether setuid programs are kept from gaining privileges. Default false.",
    optional(flag),
  ),
  ulimits: described("Resource limits of its processes.", optional(list(ulimit, ULIMITS.length)), keyedBy("name")),
  workingDir: described(
    "The folder that it starts in. Defaults to the image's.",
    optional(withRules(containerPath, NO_DOT_SEGMENTS)),
  ),
  stopSignal: described(
    "The signal that stops it. Defaults to the image's, or SIGTERM.",
    optional(oneOf(Object.keys(STOP_SIGNALS))),
  ),
  init: described(
    "Whether a small first process runs the command, passes signals on to it, and reaps orphaned processes. " +
      "Default false. The device needs the package catatonit.",
    optional(flag),
  ),
};
export type ContainerSettings = ObjectOf<typeof CONTAINER_SETTINGS>;
