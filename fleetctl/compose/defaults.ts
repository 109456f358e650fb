/**
 * Recognizes settings that only spell out what Compose and Docker do anyway, such as `ipam: {driver: default}`.
 * Dropping them changes nothing, so they need neither a waiver nor a note.
 *
 * @module
 */
import { Field } from "./field.ts";

const EMPTY = /^$/;
const FALSE = /^(?:false|no|n|off)$/i;
const TRUE = /^(?:true|yes|y|on)$/i;
/** Zero, also with the unit of a size or a duration. To Docker, it means that a number is not set. */
const ZERO = /^0+(?:\.0+)?[a-z]{0,3}$/i;
const UNLIMITED = /^(?:0|-1)$/;

type Defaults = readonly (readonly [parent: string, keys: string, value: RegExp])[];

/**
 * The default of each key that the conversion does not read. A key is also at its default if it is empty. In a path,
 * `*` stands for a name that the file chooses, and the items of a list have the path of the list.
 */
const DEFAULTS: Defaults = [
  ["", "models", EMPTY],
  ["services.*", "cpuset credential_spec label_file models pre_start pull_refresh_after storage_opt", EMPTY],
  ["services.*", "init oom_kill_disable privileged stdin_open tty use_api_socket", FALSE],
  ["services.*", "cpu_count cpu_percent cpu_rt_period cpu_rt_runtime mem_reservation memswap_limit", ZERO],
  ["services.*", "oom_score_adj", ZERO],
  ["services.*", "cpu_quota", UNLIMITED],
  ["services.*", "cpu_period", /^(?:0|100000|100ms)$/],
  ["services.*", "cpu_shares", /^(?:0|1024)$/],
  ["services.*", "mem_swappiness", /^-1$/],
  ["services.*", "cgroup", /^private$/],
  // `shareable` was the default until Docker 19.03. It only matters to a service that joins, which is reported itself.
  ["services.*", "ipc", /^(?:private|shareable)$/],
  ["services.*", "isolation", /^default$/],
  ["services.*", "runtime", /^(?:runc|io\.containerd\.runc\.v2)$/],
  ["services.*.blkio_config", "weight", ZERO],
  ["services.*.blkio_config", "device_read_bps device_read_iops device_write_bps device_write_iops", EMPTY],
  ["services.*.blkio_config", "weight_device", EMPTY],
  ["services.*.deploy", "endpoint_mode", /^vip$/],
  ["services.*.deploy.resources.reservations", "cpus memory", ZERO],
  ["services.*.deploy.resources.reservations", "devices generic_resources", EMPTY],
  ["services.*.deploy.restart_policy", "delay max_attempts window", ZERO],
  ["services.*.healthcheck", "test", EMPTY],
  ["services.*.healthcheck", "disable", FALSE],
  ["services.*.healthcheck", "interval timeout", /^(?:0s?|30s)$/],
  ["services.*.healthcheck", "retries", /^[03]$/],
  ["services.*.healthcheck", "start_period", ZERO],
  ["services.*.healthcheck", "start_interval", /^(?:0s?|5s)$/],
  ["services.*.logging", "driver", /^json-file$/],
  ["services.*.logging", "options", EMPTY],
  ["services.*.networks.*", "gw_priority priority", ZERO],
  ["services.*.networks.*", "interface_name link_local_ips", EMPTY],
  ["services.*.volumes", "image tmpfs", EMPTY],
  ["services.*.volumes.bind", "propagation", /^rprivate$/],
  ["services.*.volumes.bind", "recursive", /^enabled$/],
  ["services.*.volumes.volume", "nocopy", FALSE],
  ["services.*.volumes.volume", "subpath", EMPTY],
  ["networks.*", "enable_ipv4", TRUE],
  ["networks.*", "external internal", FALSE],
  ["networks.*.ipam", "driver", /^default$/],
  ["networks.*.ipam", "config options", EMPTY],
  ["networks.*.driver_opts.com.docker.network", "enable_ipv4 bridge.enable_icc bridge.enable_ip_masquerade", TRUE],
  ["networks.*.driver_opts.com.docker.network", "enable_ipv6 bridge.default_bridge bridge.inhibit_ipv4", FALSE],
  ["networks.*.driver_opts.com.docker.network", "bridge.gateway_mode_ipv4 bridge.gateway_mode_ipv6", /^nat$/],
  ["networks.*.driver_opts.com.docker.network", "bridge.host_binding_ipv4", /^0\.0\.0\.0$/],
  ["networks.*.driver_opts.com.docker.network", "container_iface_prefix", /^eth$/],
  ["networks.*.driver_opts.com.docker.network", "driver.mtu", /^1500$/],
  ["configs.*", "external", FALSE],
  ["configs.*", "template_driver", EMPTY],
];

const DEFAULT_BY_PATH = new Map(
  DEFAULTS.flatMap(([parent, keys, value]) => keys.split(" ").map((key) => [parent ? `${parent}.${key}` : key, value])),
);

/** Whether a key, with everything below it, asks for nothing but Compose's defaults. */
export function isDefault(field: Field): boolean {
  // Read a copy, so that a key which the user waives causes no errors of its own, such as for a required variable.
  const trial = new Field(field.path, field.layers, []);
  if (!hasOnlyDefaults(trial) || trial.findings.some(({ kind }) => kind === "error")) return false;
  field.findings.push(...trial.findings);
  return true;
}

function hasOnlyDefaults(field: Field): boolean {
  const path = generalPath(field);
  const value = DEFAULT_BY_PATH.get(path);
  if (value === undefined && !DEFAULT_BY_PATH.keys().some((known) => known.startsWith(`${path}.`))) return false;
  if (Array.isArray(field.written)) return field.items().every(hasOnlyDefaults);
  if (field.isMapping) return field.members().every((one) => one.key.startsWith("x-") || hasOnlyDefaults(one));
  const text = field.text() ?? "";
  return text === "" || (value?.test(text) ?? false);
}

/** Writes a field's path as in {@linkcode DEFAULTS}. */
function generalPath({ path }: Field): string {
  const isName = (index: number) => index === 1 || index === 3 && path[0] === "services" && path[2] === "networks";
  return path.map((step, index) => isName(index) ? "*" : step).filter((step) => typeof step === "string").join(".");
}
