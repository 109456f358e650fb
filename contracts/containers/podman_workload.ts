/**
 * `podmanV0`: the containers of a deployment, as a person writes them and as a device runs them.
 *
 * @module
 */
import {
  boundedJson,
  decodeError,
  type Decoder,
  flag,
  integer,
  list,
  map,
  object,
  oneOf,
  optional,
  refined,
  text,
} from "../core/codec.ts";
import { checkout, checkSharedCheckouts } from "./checkout.ts";
import {
  checkContainer,
  checkDependencies,
  checkStopTimeouts,
  CONTAINER_RULES,
  DEPENDENCY_RULE,
} from "./container_conflicts.ts";
import {
  containerName,
  containerPath,
  environmentName,
  fileInRoot,
  firstRepeated,
  NO_DOT_SEGMENTS,
} from "./container_formats.ts";
import { usedSecret } from "./container_secret.ts";
import { CONTAINER_SETTINGS, OWNER_ID_MAX } from "./container_settings.ts";
import { labels } from "../core/formats.ts";
import { image } from "./image_reference.ts";
import {
  COMMAND_WORD_MAX_CHARS,
  COMMAND_WORDS_MAX,
  CONTAINER_CPU_MAX_PERCENT,
  CONTAINER_MEMORY_MAX_MIB,
  CONTAINER_MEMORY_MIN_MIB,
  CONTAINER_PROCESSES_MAX,
  CONTAINER_STOP_DEFAULT_S,
  CONTAINER_STOP_MAX_S,
  CONTAINER_STOP_SHORT_S,
  CONTAINER_USER_MAX_CHARS,
  DEPLOYMENT_CONTAINERS_MAX,
  ENVIRONMENT_MAX,
  ENVIRONMENT_VALUE_MAX_CHARS,
  HEALTH_INTERVAL_DEFAULT_S,
  HEALTH_INTERVAL_MAX_S,
  HEALTH_RETRIES_DEFAULT,
  HEALTH_RETRIES_MAX,
  HEALTH_START_MAX_S,
  HEALTH_TIMEOUT_DEFAULT_S,
  HEALTH_TIMEOUT_MAX_S,
  PORT_MAX,
  PORTS_MAX,
  SECRETS_MAX,
  VOLUME_PATH_MAX_CHARS,
  VOLUMES_MAX,
  WORKLOAD_MAX_BYTES,
} from "../core/limits.ts";
import { described, keyedBy, schemaOf, withRules } from "../core/schema.ts";

export { containerName, image };

/** Prefix of the labels that the agent writes on its containers; no deployment may write one of them. */
export const OWN_LABEL_PREFIX = "fleet.nationtech.io/";

/** When to pull an image before creating a container: if it is missing, always, or never. */
export const PULL_POLICIES = ["missing", "always", "never"] as const;
/** When Podman restarts a container. */
export const RESTART_POLICIES = ["no", "on-failure", "always", "unless-stopped"] as const;
/** One of {@link RESTART_POLICIES}. */
export type RestartPolicy = (typeof RESTART_POLICIES)[number];
/** Network modes: the host's, Podman's bridge, none, or Podman's default private network. */
export const NETWORK_MODES = ["host", "bridge", "none", "private"] as const;

const word = text({
  what: "text",
  maxChars: COMMAND_WORD_MAX_CHARS,
  minChars: 0,
  // deno-lint-ignore no-control-regex -- a zero byte ends a word for the kernel
  pattern: /^[^\u0000]*$/,
});
const words = list(word, COMMAND_WORDS_MAX, 1);
const environmentValue = text({
  what: "text",
  maxChars: ENVIRONMENT_VALUE_MAX_CHARS,
  minChars: 0,
  // deno-lint-ignore no-control-regex -- a zero byte ends a value for the kernel
  pattern: /^[^\u0000]*$/,
});

export const volumeName: Decoder<string> = text({
  what: "a volume name (letters, digits and . _ -)",
  maxChars: VOLUME_PATH_MAX_CHARS,
  pattern: /^[A-Za-z0-9][A-Za-z0-9_.-]*$/,
});

const volumeShape = object({
  type: described(
    "'bind' mounts an existing path of the device. A 'named' volume is created on demand, and never removed.",
    oneOf(["bind", "named"]),
  ),
  source: described(
    "The path on the device, or the volume's name.",
    withRules(text({ what: "a path or a volume name", maxChars: VOLUME_PATH_MAX_CHARS }), NO_DOT_SEGMENTS),
    { pattern: `${schemaOf(containerPath).pattern}|${schemaOf(volumeName).pattern}` },
  ),
  target: described("The path in the container.", withRules(containerPath, NO_DOT_SEGMENTS)),
  readOnly: described("Whether to mount it read-only. Default false.", optional(flag)),
  uid: described(
    "The owner of a named volume's root, of its checkout, and of the folders in it that lead to 'files'. Defaults to the image's.",
    optional(integer(0, OWNER_ID_MAX)),
  ),
  gid: described("The group of those folders. Default 0 if there is a uid.", optional(integer(0, OWNER_ID_MAX))),
  checkout: described(
    "Files to write into a named volume, which then hides the image's files. Programs may replace them. All mounts " +
      "of the volume in a deployment need the same checkout, file, uid and gid.",
    optional(checkout),
  ),
  file: described(
    "Mounts only this file of the checkout, such as /acme.json. Programs can write to it, but cannot replace it.",
    optional(fileInRoot),
  ),
});

const OWNER_NEEDS_NAMED = "can have uid and gid only with type named";
const CHECKOUT_NEEDS_NAMED = "can have checkout only with type named";
const FILE_NEEDS_CHECKOUT = "can have file only with checkout";

/** Decodes a volume: an existing path on the device (`bind`), or a named volume, created on demand. */
export const volume: Decoder<Volume> = withRules(
  refined(volumeShape, (value, path) => {
    const decode = value.type === "bind" ? containerPath : volumeName;
    decode(value.source, path === "" ? "source" : `${path}.source`);
    if (value.type === "bind" && (value.uid ?? value.gid) !== undefined) throw decodeError(path, OWNER_NEEDS_NAMED);
    if (value.type === "bind" && value.checkout !== undefined) throw decodeError(path, CHECKOUT_NEEDS_NAMED);
    if (value.file !== undefined && value.checkout === undefined) throw decodeError(path, FILE_NEEDS_CHECKOUT);
    return value;
  }),
  {
    rule: "(self.type == 'bind') == self.source.startsWith('/')",
    message: "source must be an absolute path for type bind, and a volume name for type named",
  },
  { rule: "self.type != 'bind' || !has(self.uid) && !has(self.gid)", message: OWNER_NEEDS_NAMED },
  { rule: "self.type != 'bind' || !has(self.checkout)", message: CHECKOUT_NEEDS_NAMED },
  { rule: "!has(self.file) || has(self.checkout)", message: FILE_NEEDS_CHECKOUT },
);
/** A container's volume. */
export type Volume = {
  readonly type: "bind" | "named";
  readonly source: string;
  readonly target: string;
  readonly readOnly?: boolean;
  readonly uid?: number;
  readonly gid?: number;
  readonly checkout?: {
    readonly files?: {
      readonly target: string;
      readonly content?: string;
      readonly base64?: string;
      readonly gzip?: string;
      readonly mode?: string;
    }[];
    readonly packedFiles?: string;
  };
  readonly file?: string;
};

const addressText = text({ what: "an IP address", maxChars: 45, pattern: /^[0-9A-Fa-f.:]+$/ });
/**
 * Decodes the address of a published port. It is normalized to lower case, the only spelling that older agents accept.
 */
const hostIp = refined(addressText, (address) => address.toLowerCase());

/** Decodes one published port. */
export const publishedPort: Decoder<PublishedPort> = object({
  containerPort: described("The port in the container.", integer(1, PORT_MAX)),
  hostPort: described(
    "The port on the device. It must be unique in the deployment for its address and protocol.",
    integer(1, PORT_MAX),
  ),
  protocol: described("The transport protocol. Default tcp.", optional(oneOf(["tcp", "udp", "sctp"]))),
  hostIp: described(
    "The device's address to listen on. Defaults to all, which conflicts with the same port on any other address.",
    optional(hostIp),
  ),
});
/** A container's port that is published on the device. */
export type PublishedPort = {
  readonly containerPort: number;
  readonly hostPort: number;
  readonly protocol?: "tcp" | "udp" | "sctp";
  readonly hostIp?: string;
};

/** Decodes a container's resource limits. */
const containerLimits = object({
  memoryMiB: described(
    "Memory in MiB. The kernel kills a container that uses more.",
    optional(integer(CONTAINER_MEMORY_MIN_MIB, CONTAINER_MEMORY_MAX_MIB)),
  ),
  cpuPercent: described("CPU time, in percent of one CPU.", optional(integer(1, CONTAINER_CPU_MAX_PERCENT))),
  processes: described(
    "Processes and threads together, or 0 for no limit. Defaults to Podman's limit, normally 2,048.",
    optional(integer(0, CONTAINER_PROCESSES_MAX)),
  ),
});

/** Decodes a health check: a command whose exit code shows whether the container works. */
const healthCheck = object({
  command: described("A program in the container, and its arguments. The exit code 0 means healthy.", words),
  intervalSeconds: described(
    `Time between checks. Default ${HEALTH_INTERVAL_DEFAULT_S}.`,
    optional(integer(1, HEALTH_INTERVAL_MAX_S)),
  ),
  timeoutSeconds: described(
    `A check that takes longer fails. Default ${HEALTH_TIMEOUT_DEFAULT_S}.`,
    optional(integer(1, HEALTH_TIMEOUT_MAX_S)),
  ),
  retries: described(
    `Failures in a row that make it unhealthy. Default ${HEALTH_RETRIES_DEFAULT}.`,
    optional(integer(1, HEALTH_RETRIES_MAX)),
  ),
  startPeriodSeconds: described(
    "For how long after the start failures do not count. Default 0, but they never count in the first interval.",
    optional(integer(0, HEALTH_START_MAX_S)),
  ),
  restart: described("Whether the agent restarts the container while it is unhealthy. Default false.", optional(flag)),
});

const ownLabels = refined(labels, (value, path) => {
  const own = Object.keys(value).find((key) => key.startsWith(OWN_LABEL_PREFIX));
  if (own !== undefined) {
    throw decodeError(`${path}.${own}`, `begins with ${OWN_LABEL_PREFIX}, which is reserved for the agent`);
  }
  return value;
});
const containerLabels = withRules(ownLabels, {
  rule: `self.all(key, !key.startsWith('${OWN_LABEL_PREFIX}'))`,
  message: `must not have a key that begins with ${OWN_LABEL_PREFIX}`,
});

/** A user in a container, by name or number, and optionally a group. */
export const containerUser: Decoder<string> = text({
  what: "a user or user:group",
  maxChars: CONTAINER_USER_MAX_CHARS,
  pattern: /^[A-Za-z0-9_][A-Za-z0-9_.-]*(?::[A-Za-z0-9_][A-Za-z0-9_.-]*)?$/,
});

/**
 * The fields of a container. A new field needs a new schema version of desired-state entries: see
 * CONTRIBUTING.md#a-field-of-a-container.
 */
const containerShape = object({
  name: described("Unique within the deployment. Podman calls the container DEPLOYMENT.NAME.", containerName),
  image: described(
    "The image to run. If it has both a tag and a digest, the digest decides. localhost/... is an image that " +
      "is already on the device.",
    image,
  ),
  pullPolicy: described(
    "Whether the agent pulls the image before it creates the container. Default 'missing'.",
    optional(oneOf(PULL_POLICIES)),
  ),
  entrypoint: described("Overrides the image's entrypoint.", optional(words)),
  command: described(
    "Overrides the image's command: the entrypoint's arguments, or the program if there is no entrypoint.",
    optional(words),
  ),
  env: described(
    "Environment variables that are the same on every device.",
    optional(map(environmentName, environmentValue, ENVIRONMENT_MAX)),
  ),
  ports: described("Ports to publish on the device.", optional(list(publishedPort, PORTS_MAX))),
  volumes: described("What to mount, each at its own target.", optional(list(volume, VOLUMES_MAX)), keyedBy("target")),
  user: described(
    "The user to run as, by name or number. Defaults to the image's.",
    optional(containerUser),
  ),
  networkMode: described(
    "The container's network, if it has no sharedNetwork. Default 'private', unless Podman is configured " +
      "otherwise on the device.",
    optional(oneOf(NETWORK_MODES)),
  ),
  restartPolicy: described(
    "When Podman restarts it after it exits. Default 'always', the only policy that survives a reboot without " +
      "the agent.",
    optional(oneOf(RESTART_POLICIES)),
  ),
  stopTimeoutSeconds: described(
    `The time from the stop signal to SIGKILL. Default ${CONTAINER_STOP_DEFAULT_S}. Along a chain of dependsOn, the ` +
      `timeouts above ${CONTAINER_STOP_SHORT_S} may add up to ${CONTAINER_STOP_MAX_S}.`,
    optional(integer(0, CONTAINER_STOP_MAX_S)),
  ),
  labels: described("Labels of the container in Podman.", optional(containerLabels)),
  limits: described("Resource limits. By default, only processes are limited.", optional(containerLimits)),
  healthCheck: described(
    "Must pass before the container counts as running. The image's own check is ignored.",
    optional(healthCheck),
  ),
  secrets: described(
    "Secrets set with 'fleetctl secret set', or created on the device with 'podman secret create'.",
    optional(list(usedSecret, SECRETS_MAX)),
  ),
  ...CONTAINER_SETTINGS,
});

const checkedContainer = refined(containerShape, (container, path) => {
  checkContainer(container, path);
  return container;
});
/** Decodes one container of a deployment. */
export const workloadContainer: Decoder<WorkloadContainer> = withRules(checkedContainer, ...CONTAINER_RULES);
/** One container of a deployment. */
export type WorkloadContainer = {
  readonly name: string;
  readonly image: string;
  readonly pullPolicy?: (typeof PULL_POLICIES)[number];
  readonly entrypoint?: string[];
  readonly command?: string[];
  readonly env?: Record<string, string>;
  readonly ports?: PublishedPort[];
  readonly volumes?: Volume[];
  readonly user?: string;
  readonly networkMode?: (typeof NETWORK_MODES)[number];
  readonly restartPolicy?: RestartPolicy;
  readonly stopTimeoutSeconds?: number;
  readonly labels?: Record<string, string>;
  readonly limits?: { readonly memoryMiB?: number; readonly cpuPercent?: number; readonly processes?: number };
  readonly healthCheck?: {
    readonly command: string[];
    readonly intervalSeconds?: number;
    readonly timeoutSeconds?: number;
    readonly retries?: number;
    readonly startPeriodSeconds?: number;
    readonly restart?: boolean;
  };
  readonly secrets?: {
    readonly name: string;
    readonly env?: string;
    readonly target?: string;
    readonly mode?: string;
    readonly uid?: number;
    readonly gid?: number;
  }[];
  readonly sharedNetwork?: boolean;
  readonly aliases?: string[];
  readonly hostname?: string;
  readonly extraHosts?: { readonly name: string; readonly address: string }[];
  readonly dependsOn?: { readonly name: string; readonly condition?: "started" | "healthy" | "completed" }[];
  readonly files?: {
    readonly target: string;
    readonly content?: string;
    readonly base64?: string;
    readonly gzip?: string;
    readonly mode?: string;
    readonly uid?: number;
    readonly gid?: number;
  }[];
  readonly packedFiles?: string;
  readonly devices?: { readonly source: string; readonly target?: string }[];
  readonly deviceEnv?: Record<
    string,
    { readonly from: "id" | "label"; readonly label?: string; readonly default?: string }
  >;
  readonly capabilities?: { readonly add?: string[]; readonly drop?: string[] };
  readonly sysctls?: Record<string, string>;
  readonly tmpfs?: { readonly target: string; readonly sizeMiB?: number; readonly mode?: string }[];
  readonly shmSizeMiB?: number;
  readonly readOnlyRoot?: boolean;
  readonly noNewPrivileges?: boolean;
  readonly ulimits?: { readonly name: string; readonly soft: number; readonly hard: number }[];
  readonly workingDir?: string;
  readonly stopSignal?: string;
  readonly init?: boolean;
};

const containers = withRules(list(workloadContainer, DEPLOYMENT_CONTAINERS_MAX, 1), {
  rule: "self.all(a, self.exists_one(b, a.name == b.name))",
  message: "must not have two containers with the same name",
}, DEPENDENCY_RULE);

const workload = refined(
  object({ containers: described("The containers. On each device they change together, or not at all.", containers) }),
  (value, path) => {
    const at = path === "" ? "containers" : `${path}.containers`;
    const named = firstRepeated(value.containers.map(({ name }) => name));
    if (named !== undefined) throw decodeError(`${at}[${named}].name`, "is the name of another container too");
    const ports = value.containers.flatMap(({ ports = [] }, container) =>
      ports.map(({ hostPort, hostIp = "", protocol = "tcp" }, port) => ({
        key: `${hostIp} ${protocol} ${hostPort}`,
        at: `${at}[${container}].ports[${port}].hostPort`,
      }))
    );
    const taken = firstRepeated(ports.map(({ key }) => key));
    if (taken !== undefined) throw decodeError(ports[taken]?.at ?? at, "is published twice");
    checkDependencies(value.containers, at);
    checkStopTimeouts(value.containers, at);
    checkSharedCheckouts(value.containers, at);
    return value;
  },
);
/** Decodes the workload of a deployment, and limits its size so that it fits into a desired-state entry. */
export const podmanV0: Decoder<PodmanV0> = described(
  `The workload, run by Podman. At most ${WORKLOAD_MAX_BYTES} bytes as JSON.`,
  boundedJson(workload, WORKLOAD_MAX_BYTES),
);
/** The workload of a deployment. */
export type PodmanV0 = { readonly containers: WorkloadContainer[] };
