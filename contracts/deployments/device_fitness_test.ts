import { assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import type { WorkloadSupport } from "../devices/device.ts";
import { whyUnfit } from "./device_fitness.ts";
import type { WorkloadContainer } from "../containers/podman_workload.ts";

function why(support: Partial<WorkloadSupport>, changes: Partial<WorkloadContainer>): string | undefined {
  const containers = [{ name: "app", image: "r.example/app:1", ...changes }];
  const unfit = whyUnfit({ enabled: true, schema: 4, ...support }, { containers });
  return unfit && `${unfit.reason}: ${unfit.error}`;
}

pure("a grant covers its path, what is below it, and any ending in place of a star", () => {
  const allowedDevices = ["/dev/ttyS1", "/dev/bus/usb", "/dev/serial*"];
  const covered = ["/dev/ttyS1", "/dev/bus/usb", "/dev/bus/usb/001/002", "/dev/serial/by-id/stick"];
  const devices = [...covered, "/dev/ttyS10", "/dev/bus"].map((source) => ({ source }));
  assertEquals(
    why({ allowedDevices, lowestPort: 1_024 }, { devices, ports: [{ hostPort: 80, containerPort: 80 }] }),
    "NotGranted: it needs install.sh --allow-device /dev/ttyS10 --allow-device /dev/bus --lowest-port 80",
  );
});

pure("only a port below a known limit needs a grant", () => {
  const ports = [{ hostPort: 80, containerPort: 1 }];
  const limits = [{}, { lowestPort: 79 }, { lowestPort: 80 }, { lowestPort: 81 }];
  assertEquals(limits.map((limit) => why(limit, { ports }) !== undefined), [false, false, false, true]);
});

pure("a missing package stands in the way of the deployment's own network only", () => {
  const support = { missingPackages: ["iptables"] };
  assertEquals(
    why(support, { sharedNetwork: true }),
    "PackageMissing: its network needs apt-get install iptables",
  );
  assertEquals(why(support, {}), undefined);
});

pure("a missing feature stands in the way of only the containers that use it, and comes before a package", () => {
  const support = {
    missingFeatures: ["limits.memoryMiB", "sharedNetwork", "newer"],
    missingPackages: ["aardvark-dns"],
  };
  assertEquals(why(support, { sharedNetwork: true }), "FeatureMissing: sharedNetwork needs Podman 4 or newer");
  assertEquals(
    why(support, { limits: { memoryMiB: 64 } }),
    "FeatureMissing: limits.memoryMiB needs the kernel's memory controller (cgroup_enable=memory)",
  );
  assertEquals(why(support, { limits: { cpuPercent: 50 } }), undefined);
  assertEquals(why({}, { limits: { memoryMiB: 64 }, sharedNetwork: true }), undefined);
});
