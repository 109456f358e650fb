import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { CANARY_LABEL } from "../../../contracts/tasks/task_run.ts";
import { systemUpgrade } from "../../../fleet/tasks/system_upgrade.ts";
import { isCapable } from "../../../fleet/tasks/targets.ts";
import { taskFleet } from "./task_fleet.ts";

Deno.test("taskFleet() has as many canaries and incapable devices as asked for, and none that is both", () => {
  const count = (options: Parameters<typeof taskFleet>[0]) => {
    const fleet = taskFleet(options);
    const devices = [...fleet.deviceIds].map((id) => fleet.device(id));
    const canaries = devices.filter((device) => device?.device?.metadata.labels?.[CANARY_LABEL] !== undefined);
    const incapable = devices.filter((device) =>
      !isCapable(systemUpgrade, device?.documents[BUCKETS.deviceInfo]?.value?.updater?.capabilities ?? [])
    );
    return [canaries.length, incapable.length, canaries.filter((device) => incapable.includes(device)).length];
  };
  assertEquals(count({ size: 200, canaryEvery: 100, incapableEvery: 50 }), [2, 4, 0]);
  assertEquals(count({ size: 200 }), [0, 0, 0]);
});
