import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { EXIT } from "../errors.ts";

const network = (keys: string) => web("", `networks: {default: {${keys}}}`);
const mount = (keys: string) => web(`volumes: [{type: bind, source: /tmp, target: /tmp, ${keys}}]`);
const config = (keys: string) => web("configs: [motd]", `configs: {motd: {content: hello, ${keys}}}`);
const volume = (keys: string) => web("volumes: [db:/db]", `volumes: {db: {${keys}}}`);

/** For each place in a file: keys at their defaults, and the same keys with values that ask for something. */
const CASES: [project: (keys: string) => string, defaults: string[], others: string[]][] = [
  [web, [
    "ipc: private, cgroup: private, isolation: default, runtime: runc, use_api_socket: false, privileged: False",
    "cpu_count: 0, cpu_percent: 0, cpu_quota: -1, cpu_period: 100000, cpu_rt_period: 0s, cpu_shares: 1024, cpuset: ''",
    "mem_reservation: 0m, mem_swappiness: -1, memswap_limit: 0, oom_kill_disable: off, oom_score_adj: 0, pids_limit: 0",
    "blkio_config: {weight: 0, weight_device: []}, storage_opt: {}, label_file: [], models: null, pull_policy: ''",
    "security_opt: ['apparmor:docker-default', seccomp=builtin], logging: {driver: json-file, options: {}}",
    "deploy: {endpoint_mode: vip, restart_policy: {delay: 0s, max_attempts: 0, window: 0s}}",
    "deploy: {resources: {limits: {pids: 0}, reservations: {cpus: '0.0', memory: 0, devices: []}}}",
    "healthcheck: {}",
    "healthcheck: {disable: false, interval: 30s, timeout: 30s, retries: 3, start_period: 0s, start_interval: 5s}",
    "networks: {default: {priority: 0, gw_priority: 0, link_local_ips: []}}",
    "ipc: '${IPC:-private}'",
  ], [
    ...["ipc: host", "cgroup: host", "isolation: hyperv", "runtime: nvidia", "use_api_socket: true", "cpuset: 0"],
    ...["cpu_quota: 50000", "mem_swappiness: 0", "memswap_limit: -1", "oom_score_adj: -500"],
    ...["blkio_config: {weight: 10}", "storage_opt: {size: 1G}", "label_file: [a]", "oom_kill_disabled: false"],
    ...["security_opt: ['apparmor:unconfined']", "deploy: {restart_policy: {max_attempts: 3}}"],
    ...["deploy: {resources: {reservations: {devices: [{count: 1}]}}}", "healthcheck: {interval: 5s}"],
    ...["networks: {default: {priority: 5}}", "tmpfs: '/run:uid=1000'"],
  ]],
  [network, [
    "driver: bridge, ipam: {driver: default}",
    "driver: '', ipam: {driver: default, config: [], options: {}, x-own: 1}, enable_ipv4: true, internal: No",
    "driver_opts: {com.docker.network.bridge.enable_icc: 'true', com.docker.network.driver.mtu: 1500}",
  ], [
    ...["ipam: {driver: dhcp}", "ipam: {driver: default, config: [{subnet: 10.2.0.0/24}]}", "enable_ipv4: false"],
    ...["driver_opts: {com.docker.network.bridge.enable_icc: 'false'}", "driver_opts: {parent: eth0}"],
  ]],
  [mount, ["bind: {propagation: rprivate, recursive: enabled}", "volume: {nocopy: false, subpath: ''}, tmpfs: {}"], [
    ...["bind: {propagation: rshared}", "bind: {recursive: disabled}", "volume: {nocopy: true}"],
  ]],
  [config, ["external: False, template_driver: ''"], ["template_driver: golang"]],
  [volume, ["driver: local, driver_opts: {}, external: false", "driver: ''"], ["driver_opts: {type: nfs}"]],
];

Deno.test("from-compose converts a key at its default as if the key were absent", async () => {
  for (const [project, defaults] of CASES) {
    const plain = await converted(project(""));
    for (const keys of defaults) assertEquals(await converted(project(keys)), plain, keys);
  }
});

Deno.test("from-compose still needs a waiver for the same keys with other values", async () => {
  for (const [project, , others] of CASES) {
    for (const keys of others) {
      const { code, err } = await convert(project(keys));
      assertEquals([code, err.includes("or pass --waive")], [EXIT.badDocument, true], keys);
    }
  }
});

Deno.test("from-compose takes Docker's 0 for no limit on restarts and on the size of a tmpfs", async () => {
  const { first } = await converted(`services:
  web: {image: a, restart: "on-failure:0", tmpfs: "/run:size=0,relatime,uid=0,gid=0", volumes: [{type: tmpfs, target: /tmp, tmpfs: {size: 0}}]}`);
  assertEquals([first.restartPolicy, first.tmpfs], ["on-failure", [{ target: "/tmp" }, { target: "/run" }]]);
});

Deno.test("from-compose judges a default by the merge of all files", async () => {
  const files = { "site.yaml": "networks: {default: {ipam: {driver: default, config: []}}}" };
  const { err } = await convert(network("ipam: {config: [{subnet: 10.2.0.0/24}]}"), files, "@/site.yaml");
  assertStringIncludes(err, "error: networks.default.ipam");
});

Deno.test("from-compose accepts a waiver that a default no longer needs, and one for a key that it cannot read", async () => {
  const { err } = await converted(network("ipam: {driver: default}"), {}, "--waive networks.default");
  assertStringIncludes(err, "--waive networks.default waives nothing");
  assert(!(await converted(web("cpuset: '${CPUS:?}'"), {}, "--waive cpuset")).err.includes("CPUS"));
});

Deno.test("from-compose names the unset variable that leaves a key at its default", async () => {
  assertEquals(noted((await converted(web("cpuset: $CPUS"))).err, "are not set"), ["web: pass --env CPUS=VALUE"]);
});
