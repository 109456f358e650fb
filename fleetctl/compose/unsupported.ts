/**
 * Tells the user which keys of a Compose file cannot be converted to a deployment, and why.
 *
 * @module
 */
import { suggestion } from "../arguments.ts";
import type { Field } from "./field.ts";

type Reasons = readonly (readonly [keys: string, message: string])[];

/** The Compose keys that can be dropped without changing what the application does, each with a note for the user. */
const HARMLESS: Reasons = [
  ["expose", "is not needed: the containers of a deployment reach all of each other's ports"],
  ["logging", "is left out: devices have no choice of log driver; read them with 'fleetctl logs'"],
  ["tty stdin_open attach", "is left out: nobody attaches to a container; a shell as its command would exit at once"],
  ["develop", "is left out: only 'compose watch' uses it"],
  ["platform", "is left out: each device pulls the image for its own architecture"],
  ["start_interval", "is left out: checks run at the same interval from the start"],
  ["mem_reservation cpu_shares", "is left out: devices reserve nothing; set a limit instead"],
  ["update_config rollback_config placement endpoint_mode", "is left out: see 'fleetctl explain deployment.spec'"],
  ["labels annotations app_protocol consistency", "is left out: it has no effect on a device"],
];

const LOSSES: Reasons = [
  ["privileged", "containers are never privileged; list the hardware under devices and the rights under cap_add"],
  ["device_cgroup_rules", "rootless containers have no device rules; list the hardware under devices"],
  ["group_add", "a container gets the groups of its devices by itself; for another, set user to UID:GID"],
  ["pid ipc uts cgroup cgroup_parent userns_mode", "containers share no namespace but the network; remove it"],
  ["gpus runtime", "devices run Podman's default runtime; list the hardware under devices"],
  ["init", "no init process is added; put one such as tini into the image if the program leaves zombies"],
  ["dns dns_search dns_opt domainname", "containers use the device's resolver; put fixed names under extra_hosts"],
  ["ipam ipv4_address ipv6_address mac_address", "Podman chooses the addresses; use the services' names"],
  ["internal", "a deployment's network can always reach the outside; network_mode none cuts a container off"],
  ["external external_links", "a deployment has a network of its own; reach others through their published ports"],
  ["driver driver_opts", "devices use Podman's default drivers; use network_mode host or a path on the device"],
  ["volumes_from", "mount the same named volumes in both services instead"],
  ["post_start pre_stop", "devices run no hooks; do it in the entrypoint, or in a service that others depend on"],
];

/** Reports every key that the conversion has not read. */
export function reportUnread(root: Field): void {
  for (const { field, known } of root.unread()) {
    const [harmless, loss] = [HARMLESS, LOSSES].map((reasons) =>
      reasons.find(([keys]) => keys.split(" ").includes(field.key))?.[1]
    );
    if ((harmless ?? loss) !== undefined && isOff(field)) continue;
    if (harmless !== undefined) field.note(harmless);
    else field.loss(loss ?? `has no counterpart in a deployment${suggestion(field.key, known) || "; remove it"}`);
  }
}

/**
 * Whether a key's value is false or empty, like `privileged: false` or `dns: []`, so that dropping it loses nothing.
 */
function isOff(field: Field): boolean {
  const { written = {} } = field;
  return typeof written === "object"
    ? Object.keys(written ?? {}).length === 0
    : /^(?:false|no|)$/.test(field.text() ?? "");
}
