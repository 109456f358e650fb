/**
 * `operator.json`: the operator's configuration, decoded strictly, with all errors reported at once.
 *
 * ```json
 * {
 *   "nats": {
 *     "servers": ["tls://nats-1.example:4222", "tls://nats-2.example:4222"],
 *     "user": "fleet-operator",
 *     "passwordFile": "/etc/harmony-fleet/operator-password",
 *     "caFile": "/etc/harmony-fleet/ca.pem"
 *   },
 *   "fleetSize": 10000,
 *   "replicas": 3
 * }
 * ```
 *
 * @module
 */
import {
  type Decoded,
  decodeError,
  type Decoder,
  integer,
  object,
  oneOf,
  optional,
  refined,
} from "../contracts/core/codec.ts";
import { absolutePath, namespaceName, shortText } from "../contracts/core/formats.ts";
import {
  FLEET_SIZE_DEFAULT,
  FLEET_SIZE_MAX,
  HEARTBEAT_INTERVAL_MS,
  LOST_AFTER_MS,
  NATS_CONNECT_TIMEOUT_MS,
  STALE_AFTER_MS,
} from "../contracts/core/limits.ts";
import { described } from "../contracts/core/schema.ts";
import {
  type ClusterAccess,
  inClusterAccess,
  readKubeconfig,
  SERVICE_ACCOUNT_DIRECTORY,
} from "../fleet/stores/kubernetes/kubeconfig.ts";
import {
  NATS_PING_INTERVAL_MS,
  NATS_RECONNECT_MAX_MS,
  NATS_RECONNECT_MIN_MS,
  NATS_REQUEST_TIMEOUT_MS,
  natsSecretFiles,
  type NatsSettings,
  natsSettings,
} from "../lib/bus/nats_settings.ts";
import { boundsDecoder } from "../lib/config/bounds.ts";
import { readConfig, requireSecrets } from "../lib/config/read_config.ts";
import { LOG_LEVELS } from "../lib/log.ts";
import { type ListenerSettings, listenerSettings } from "./metrics/listener.ts";

/** Interval between status writes of one resource, in ms. */
export const STATUS_WRITE_INTERVAL_MS = 1_000;
/**
 * How long to wait before reacting to another process's write, in ms. The other process might have newer data. The wait
 * lets this one catch up, instead of overwriting the write with stale data.
 */
export const FOREIGN_WRITE_SETTLE_MS = 2_000;

/** The built-in timings. The `bounds` setting in `operator.json` can lower them. */
export const DEFAULT_BOUNDS = {
  natsConnectTimeoutMs: NATS_CONNECT_TIMEOUT_MS,
  natsRequestTimeoutMs: NATS_REQUEST_TIMEOUT_MS,
  natsReconnectMinMs: NATS_RECONNECT_MIN_MS,
  natsReconnectMaxMs: NATS_RECONNECT_MAX_MS,
  natsPingIntervalMs: NATS_PING_INTERVAL_MS,
  heartbeatIntervalMs: HEARTBEAT_INTERVAL_MS,
  staleAfterMs: STALE_AFTER_MS,
  lostAfterMs: LOST_AFTER_MS,
  statusWriteIntervalMs: STATUS_WRITE_INTERVAL_MS,
  foreignWriteSettleMs: FOREIGN_WRITE_SETTLE_MS,
};

const bounds = boundsDecoder(DEFAULT_BOUNDS);

/** The operator's timings. Tests and demos may lower them, but nobody may raise them. */
export type OperatorBounds = Required<Decoded<typeof bounds>>;

/** Where groups may come from: `Device.spec.groups`, or the bucket `device-groups`. */
const GROUP_SOURCES = ["device-spec", "bucket"] as const;

export const kubernetesSettings = refined(
  object({
    kubeconfig: described("A kubeconfig file. Default: the pod's service account.", optional(absolutePath)),
    context: described("A context of the kubeconfig. Default: its current one.", optional(shortText)),
    namespace: described("The fleet's namespace. Default: that of the context or the pod.", optional(namespaceName)),
    serviceAccountDirectory: described(
      `Where the pod's token, ca.crt and namespace are mounted. Default ${SERVICE_ACCOUNT_DIRECTORY}.`,
      optional(absolutePath),
    ),
  }),
  (value, path) => {
    if (value.context === undefined || value.kubeconfig !== undefined) return value;
    throw decodeError(`${path}.context`, "requires kubeconfig");
  },
);

const operatorConfigShape = object({
  nats: natsSettings,
  kubernetes: described(
    "Keeps the resources in a Kubernetes namespace instead of NATS. In a pod, {} is enough.",
    optional(kubernetesSettings),
  ),
  fleetSize: described(
    `How many devices the buckets and caches are sized for. Default ${FLEET_SIZE_DEFAULT}.`,
    optional(integer(1, FLEET_SIZE_MAX)),
  ),
  replicas: described(
    "Copies of each bucket. The NATS cluster needs at least as many servers. Default 1.",
    optional(oneOf([1, 3, 5])),
  ),
  groups: described(
    "Where a device's groups come from. Default: its spec.groups.",
    optional(
      object({
        source: described(
          "device-spec reads spec.groups; bucket reads the bucket device-groups, which you maintain.",
          oneOf(GROUP_SOURCES),
        ),
      }),
    ),
  ),
  metrics: optional(listenerSettings),
  logLevel: described("The lowest level that is logged. Default info.", optional(oneOf(LOG_LEVELS))),
  bounds: optional(bounds),
});

/** The configuration with its defaults filled in. */
export interface OperatorConfig {
  readonly nats: NatsSettings;
  readonly kubernetes?: Decoded<typeof kubernetesSettings>;
  readonly fleetSize: number;
  readonly replicas: 1 | 3 | 5;
  readonly groups: { readonly source: (typeof GROUP_SOURCES)[number] };
  readonly metrics?: ListenerSettings;
  readonly logLevel: (typeof LOG_LEVELS)[number];
  readonly bounds: OperatorBounds;
}

/** Decodes `operator.json` and fills its defaults in. */
export const operatorConfig: Decoder<OperatorConfig> = refined(operatorConfigShape, (value) => ({
  nats: value.nats,
  ...(value.kubernetes && { kubernetes: value.kubernetes }),
  fleetSize: value.fleetSize ?? FLEET_SIZE_DEFAULT,
  replicas: value.replicas ?? 1,
  groups: value.groups ?? { source: "device-spec" },
  ...(value.metrics && { metrics: value.metrics }),
  logLevel: value.logLevel ?? "info",
  bounds: { ...DEFAULT_BOUNDS, ...value.bounds },
}));

/** Loads `operator.json` and checks the secret files it names. @throws {ConfigError} listing every problem */
export async function loadConfig(path: string): Promise<OperatorConfig> {
  const config = await readConfig(path, operatorConfig);
  await requireSecrets(path, natsSecretFiles(config.nats));
  return config;
}

/**
 * Loads the Kubernetes cluster's address and credentials. Returns undefined if the resources are stored in NATS.
 *
 * @throws {FleetError} `E_CONFIG`
 */
export async function clusterOf(
  { kubernetes }: Pick<OperatorConfig, "kubernetes">,
): Promise<ClusterAccess | undefined> {
  if (kubernetes === undefined) return undefined;
  const { kubeconfig, namespace, serviceAccountDirectory = SERVICE_ACCOUNT_DIRECTORY } = kubernetes;
  if (kubeconfig !== undefined) return await readKubeconfig([kubeconfig], kubernetes);
  return await inClusterAccess((name) => Deno.env.get(name), serviceAccountDirectory, namespace);
}
