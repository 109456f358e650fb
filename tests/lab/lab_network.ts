/**
 * The network of a lab device. The device has a namespace of its own, on a bridge in a second namespace, its site. The
 * site forwards TCP for the gateway's address to this machine's loopback and has no other route, so nothing on a device
 * can reach an outside host. This machine only gets one end of a veth pair, which disappears with the site.
 *
 * @module
 */

/** Where a device reaches the servers on this machine's `127.0.0.1`. From a range reserved for documentation. */
export const GATEWAY = "192.0.2.1";
/** The address of a device in its own site. */
export const FIRST_ADDRESS = "192.0.2.10";

/**
 * A shell script that runs in the site's new, empty namespace. Its arguments are a process in this machine's namespace,
 * and the file on which to mount the device's.
 *
 * The site's loopback interface stays down, so that `127.0.0.1` can be routed to this machine. The site's own address
 * comes from the range for benchmarks, and is unique because the index of the interface is. The bridge has a fixed MAC
 * address, which would otherwise change as neighbours come and go.
 *
 * An interface is named after the script's parent, which runs for as long as the device is on. The script's own process
 * ID is free again at once, so a later boot could get it and find the name taken.
 */
export const CONNECT_DEVICE = `
machine() { nsenter --target "$outside" --net "$@"; }
outside=$1; device=$2; link=lab$PPID
ip link add uplink type veth peer name "$link" netns "$outside"
index=$(machine ip -oneline link show "$link" | cut -d: -f1)
site=198.18.$((index / 256 % 256)).$((index % 256))
machine sh -euc "
  echo 1 >/proc/sys/net/ipv4/conf/$link/route_localnet
  ip link set $link addrgenmode none up
  ip route add $site dev $link src 127.0.0.1"
echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
echo 1 >/proc/sys/net/ipv4/ip_forward
: >"$device"
unshare --net="$device" true
ip -batch - <<END
address add $site/32 dev uplink
link set uplink up
route add 127.0.0.1 dev uplink
link add site address 02:00:00:00:00:01 type bridge
address add ${GATEWAY}/24 dev site
link set site up
link add port type veth peer name eth0 netns $device
link set port master site up
END
iptables -t nat -A PREROUTING -d ${GATEWAY} -p tcp ! --dport 53 -j DNAT --to-destination 127.0.0.1
iptables -t nat -A POSTROUTING -o uplink -j SNAT --to-source "$site"
${configureDevice(FIRST_ADDRESS)}`;

/** Like {@link CONNECT_DEVICE}, but plugs the device into the site of the process `sitePid`. */
export function connectAsNeighbour(sitePid: number, address: string): string {
  return `
device=$2
: >"$device"
unshare --net="$device" true
ip link add eth0 netns "$device" type veth peer name port$PPID netns ${sitePid}
nsenter --target ${sitePid} --net ip link set port$PPID master site up
${configureDevice(address)}`;
}

/** Continues either script with arguments of `iptables` for the device's namespace, one rule each. */
export function applyRules(rules: readonly string[]): string {
  return rules.map((rule) => `\nnsenter --net="$device" iptables ${rule}`).join("");
}

function configureDevice(address: string): string {
  return `nsenter --net="$device" ip -batch - <<END
link set lo up
address add ${address}/24 dev eth0
link set eth0 up
route add default via ${GATEWAY}
END`;
}
