import { assertEquals } from "@std/assert";
import { type WorkloadContainer, workloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { DeviceValues } from "../../../contracts/containers/secrets.ts";
import type { WorkloadSupport } from "../../../contracts/devices/device.ts";
import { containerOf, desiredStateOf, entryOf } from "../../../testing/samples/workload_samples.ts";
import { deliveredVersion, plainState } from "./plain_workload.ts";

/** The plain container, or the reason why there is none. */
function plain(changes: Partial<WorkloadContainer>, values: DeviceValues = {}, support?: WorkloadSupport) {
  const desiredState = desiredStateOf([{ ...entryOf(1, [containerOf("app", changes)]), values }]);
  const [{ workload } = entryOf(1, [])] = plainState(desiredState, "pump-7", support).entries.values();
  return workload.kind === "containers" ? workload.containers[0] : workload.reason;
}

Deno.test("plainState() makes variables of the device's ID and labels, and refuses a missing label", () => {
  const deviceEnv = {
    ID: { from: "id" },
    SITE: { from: "label", label: "site", default: "none" },
    LINE: { from: "label", label: "constructor", default: "1" },
  } as const;
  const env = { A: "a", ID: "pump-7", SITE: "oslo", LINE: "1" };
  assertEquals(plain({ deviceEnv, env: { A: "a" } }, { labels: { site: "oslo" } }), containerOf("app", { env }));
  assertEquals(plain({ deviceEnv: { SITE: { from: "label", label: "site" } } }), "LabelMissing");
});

Deno.test("plainState() mounts a delivered secret under its own name, and leaves a local one as it is", () => {
  const [long, version] = ["n".repeat(63), "0123456789abcdef"];
  const access = { mode: "0400", uid: 999, gid: 999 };
  const secrets = [{ name: long, ...access }, { name: long, env: "KEY" }, { name: long, target: "/key", ...access }, {
    name: "local",
  }];
  const container = workloadContainer(plain({ secrets }, { secrets: { [long]: version } }), "");
  const name = container.secrets?.[0]?.name ?? "";
  assertEquals(container.secrets, [
    { name, target: `/run/secrets/${long}`, ...access },
    { name, env: "KEY" },
    { name, target: "/key", ...access },
    { name: "local" },
  ]);
  assertEquals([deliveredVersion(name, "pump-7"), deliveredVersion(name, "pump-8")], [version, undefined]);
});

Deno.test("plainState() makes a workload unusable on a device that cannot run it", () => {
  assertEquals(plain({ devices: [{ source: "/dev/ttyS0" }] }, {}, { enabled: true, schema: 4 }), "NotGranted");
});

Deno.test("plainState() refuses only the workloads with init on a device that lacks catatonit", () => {
  const support = { enabled: true, schema: 6, missingFeatures: ["init"] };
  assertEquals(plain({ init: true }, {}, support), "FeatureMissing");
  assertEquals(plain({ sharedNetwork: true }, {}, support), containerOf("app", { sharedNetwork: true }));
});

Deno.test("plainState() leaves a low port to Podman in a workload that earlier agents ran", () => {
  const [ports, support] = [[{ hostPort: 80, containerPort: 80 }], { enabled: true, schema: 4, lowestPort: 1_024 }];
  assertEquals(plain({ ports }, {}, support), containerOf("app", { ports }));
  assertEquals(plain({ ports, sharedNetwork: true }, {}, support), "NotGranted");
});
