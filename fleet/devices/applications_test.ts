import { assertEquals } from "@std/assert";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { ago, FLEET_NOW_MS, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import type { WorkloadHealth } from "../deployments/health.ts";
import { withApplications } from "./applications.ts";

const HOUR_MS = 3_600_000;

function next(
  health: WorkloadHealth | undefined,
  status: Partial<DeviceStatus>,
  applications?: DeviceStatus["applications"],
) {
  const previous = applications && sampleDeviceStatus({ applications });
  return withApplications(sampleDeviceStatus(status), previous, health, FLEET_NOW_MS).applications;
}

Deno.test("a device with deployments is down while its agent cannot reach Podman, at its start or later", () => {
  for (
    const status of [{ step: "podman", blocked: "no socket" }, { blocked: "disk: full; podman: no socket" }] as const
  ) {
    assertEquals(next("Healthy", status), { reason: "PodmanUnreachable", since: ago(0) });
    assertEquals(next(undefined, status), undefined);
  }
  assertEquals(next("Healthy", { blocked: "disk: cannot write /var/lib/podman: full" }), undefined);
  assertEquals(next("Healthy", { step: "podman" }), undefined);
});

Deno.test("a first installation is overdue after an hour online, and stays so until it ends", () => {
  const installing = { reason: "Installing", since: ago(HOUR_MS - 1) };
  assertEquals(next("Installing", {}, installing), installing);
  const overdue = next("Installing", {}, { ...installing, since: ago(HOUR_MS) });
  assertEquals(overdue, { reason: "InstallOverdue", since: ago(0) });
  assertEquals(next("Installing", {}, overdue), overdue);
  assertEquals(next("Healthy", {}, overdue), undefined);
  assertEquals(next("Installing", { liveness: "Stale" }, installing), undefined);
});

Deno.test("a device that goes from one fault to another keeps the time at which it went down", () => {
  const since = ago(HOUR_MS);
  assertEquals(next("Unhealthy", {}, { reason: "PodmanUnreachable", since }), { reason: "Unhealthy", since });
});

Deno.test("the causes that an agent lists decide whether Podman is unreachable, whatever its text says", () => {
  const cut = { blocked: "desired-state: a long message that leaves no room…", blockedBy: ["desired-state", "podman"] };
  assertEquals(next("Healthy", cut)?.reason, "PodmanUnreachable");
  const alike = { blocked: "desired-state: web: unreadable; podman: unreadable", blockedBy: ["desired-state"] };
  assertEquals(next("Healthy", alike), undefined);
});
