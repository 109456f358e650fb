import { assertEquals } from "@std/assert";
import { podmanV0, type WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { fieldsIgnoredBy } from "../../../testing/samples/stack_container.ts";
import { entryOf, ownerOf } from "../../../testing/samples/workload_samples.ts";
import { workload } from "../../../testing/samples/deployment_documents.ts";
import { containerSpec } from "../../workloads/container_labels.ts";
import { engineReference, networkOptions, specGenerator } from "./spec_generator.ts";

function generated(index: number): Record<string, unknown> {
  const { containers } = podmanV0(workload, "");
  const container = containers[index] ?? containers[0];
  if (container === undefined) throw new Error("no such container");
  const { labels: _, ...rest } = specGenerator(
    containerSpec(container, ownerOf(entryOf(1, containers), container), "n"),
    { size: 65_536 },
  );
  return rest;
}

Deno.test("specGenerator() maps every field to Podman's format", () => {
  assertEquals(generated(0), {
    name: "n",
    image: `registry.example:5000/shop/app@sha256:${"c".repeat(64)}`,
    env: { LOG_LEVEL: "info" },
    httpproxy: false,
    restart_policy: "always",
    stop_timeout: 20,
    log_configuration: { size: 65_536 },
    entrypoint: ["/bin/app"],
    command: ["--listen", "0.0.0.0:8080"],
    user: "1000:1000",
    netns: { nsmode: "bridge" },
    portmappings: [{ container_port: 8080, host_port: 80, protocol: "tcp", host_ip: "127.0.0.1" }],
    mounts: [{ type: "bind", source: "/etc/shop", destination: "/etc/shop", options: ["rbind", "ro"] }],
    volumes: [{ Name: "shop-data", Dest: "/var/lib/shop", Options: ["rw"] }],
    annotations: { "fleet.nationtech.io/mounts": '{"targets":["/etc/shop","/var/lib/shop"],"owners":{}}' },
  });
});

Deno.test("specGenerator() leaves unset fields to the image and the engine", () => {
  assertEquals(generated(1), {
    name: "n",
    image: "localhost/metrics:1",
    env: {},
    httpproxy: false,
    restart_policy: "always",
    stop_timeout: 10,
    annotations: { "fleet.nationtech.io/mounts": '{"targets":[],"owners":{}}' },
    log_configuration: { size: 65_536 },
  });
});

Deno.test("specGenerator() gives a read-only container a writable /dev/shm, unless it mounts its own", () => {
  const mounts = (more: Partial<WorkloadContainer>) => {
    const app = { name: "app", image: "localhost/app:1", readOnlyRoot: true, ...more };
    return specGenerator(containerSpec(app, ownerOf(entryOf(1, [app]), app), "n"), { size: 65_536 }).mounts;
  };
  const shm = { type: "tmpfs", source: "tmpfs", destination: "/dev/shm" };
  assertEquals(mounts({}), [{ ...shm, options: ["size=64m", "mode=1777", "noexec"] }]);
  assertEquals(mounts({ tmpfs: [{ target: "/dev/shm", sizeMiB: 2 }] }), [{ ...shm, options: ["size=2m"] }]);
});

Deno.test("specGenerator() passes on a limit of processes, and lifts Podman's own for 0", () => {
  const limits = [100, 0].map((processes) => {
    const app = { name: "app", image: "localhost/app:1", limits: { processes } };
    return specGenerator(containerSpec(app, ownerOf(entryOf(1, [app]), app), "n"), { size: 65_536 }).resource_limits;
  });
  assertEquals(limits, [{ pids: { limit: 100 } }, { pids: { limit: -1 } }]);
});

Deno.test("engineReference() prefers the digest to the tag", () => {
  const digest = `@sha256:${"a".repeat(64)}`;
  assertEquals(engineReference(`r.io:5000/a/b:1.2${digest}`), `r.io:5000/a/b${digest}`);
  for (const same of [`r.io:5000/a/b${digest}`, "r.io:5000/a/b:1.2", "localhost/app:1"]) {
    assertEquals(engineReference(same), same);
  }
});

Deno.test("specGenerator() hands every field to Podman, except those that the agent applies by itself", () => {
  const app = { name: "app", image: "localhost/app:1" };
  const owner = ownerOf(entryOf(1, [app]), app);
  const request = (container: WorkloadContainer) =>
    specGenerator(containerSpec(container, owner, container.name), { size: 65_536 });
  const appliedByAgent =
    /^(?:dependsOn|deviceEnv|files|healthCheck\.restart|packedFiles|pullPolicy|volumes\.(?:checkout|file))(?:\.|$)/;
  const dropped = fieldsIgnoredBy(request).filter((field) => !appliedByAgent.test(field));
  assertEquals(dropped, [], "add the new field to specGenerator(), or Podman never gets it");
});

Deno.test("networkOptions() derives a MAC address from a static address, and leaves a dynamic one to Podman", () => {
  const network = { name: "shop", labels: {}, names: ["db"] };
  assertEquals(networkOptions(network), { aliases: ["db"] });
  assertEquals(networkOptions({ ...network, address: "10.89.0.254" }), {
    aliases: ["db"],
    static_ips: ["10.89.0.254"],
    static_mac: "02:00:0a:59:00:fe",
  });
});
