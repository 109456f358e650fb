import { assertEquals } from "@std/assert";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { UPDATER_VERSIONS_MAX } from "../../contracts/core/limits.ts";
import { deviceWith } from "../../testing/samples/operator_samples.ts";
import type { DesiredReason } from "./attempt.ts";
import {
  DOWNLOAD_COUNTED_MAX_BYTES,
  ReleaseCounts,
  TARGET_STATES,
  type TargetState,
  targetState,
} from "./release_counts.ts";

function status(reason: DesiredReason, changes: Partial<DeviceStatus> = {}): DeviceStatus {
  return {
    liveness: "Online",
    livenessSince: "2026-06-01T00:00:00.000Z",
    quarantined: false,
    desiredRelease: "r",
    desiredReason: reason,
    failedIdentities: [],
    ...changes,
  };
}

class Counts extends ReleaseCounts {
  report(name: string, status: DeviceStatus | undefined): string[] {
    return this.set(name, status && deviceWith(name, status));
  }
}

function failing(error: string, updatedAt: string): DeviceStatus {
  const upgrade = { phase: "failed", error, startedAt: updatedAt, updatedAt } as const;
  return status("Failed", { upgrade });
}

const AT = (second: number) => new Date(Date.UTC(2026, 5, 1, 0, 0, second)).toISOString();

Deno.test("a target is in exactly one state", () => {
  const cases: [DeviceStatus, TargetState | undefined][] = [
    [status("UpToDate"), "current"],
    [status("Upgrading"), "upgrading"],
    [status("Upgrading", { liveness: "Lost" }), "lost"],
    [status("Upgrading", { liveness: "Stale" }), "upgrading"],
    [status("Quarantined", { quarantined: true, liveness: "Lost" }), "quarantined"],
    [status("RolledBack"), "rolledBack"],
    [status("NoArtifact"), "ineligible"],
    [status("SourceForm"), "ineligible"],
    [status("Paused"), "pending"],
    [status("Pending", { desiredReason: "OfANewerVersion" }), "pending"],
  ];
  for (const [device, expected] of cases) assertEquals(targetState(device), expected);
  const { desiredRelease: _release, ...undecided } = status("NoRelease");
  assertEquals(targetState(undecided), undefined);
});

Deno.test("counts follow each device, and only changes are reported", () => {
  const counts = new Counts();
  assertEquals(counts.report("d1", status("Pending")), ["r"]);
  assertEquals(counts.report("d2", status("UpToDate")), ["r"]);
  assertEquals(counts.report("d1", status("Pending", { livenessSince: AT(9) })), []);
  assertEquals(counts.report("d1", status("UpToDate", { desiredRelease: "s" })), ["r", "s"]);
  assertEquals([counts.countsOf("r").targets, counts.countsOf("r").current], [1, 1]);
  assertEquals([counts.countsOf("s").targets, counts.countsOf("s").current], [1, 1]);
  assertEquals(counts.report("d1", undefined), ["s"]);
  assertEquals(counts.report("d1", undefined), []);
  assertEquals(counts.countsOf("s").targets, 0);
});

Deno.test("ties are counted for every release that is named", () => {
  const counts = new Counts();
  const { desiredRelease: _release, ...undecided } = status("Conflict", { tiedReleases: ["a", "b"] });
  assertEquals(counts.report("d1", undecided), ["a", "b"]);
  assertEquals(counts.report("d2", undecided), ["a", "b"]);
  assertEquals([counts.of("a").count("ties"), counts.of("b").count("ties"), counts.countsOf("a").targets], [2, 2, 0]);
  counts.report("d1", status("UpToDate"));
  assertEquals(counts.of("a").count("ties"), 1);
});

Deno.test("the latest error is the newest among those that still have one", () => {
  const counts = new Counts();
  counts.report("d1", failing("one", AT(1)));
  counts.report("d3", failing("three", AT(3)));
  counts.report("d2", failing("two", AT(2)));
  assertEquals(counts.of("r").lastError, "d3: three");
  counts.report("d3", status("UpToDate"));
  assertEquals(counts.of("r").lastError, "d2: two");
  counts.report("d2", failing("two again", AT(2)));
  assertEquals(counts.of("r").lastError, "d2: two again");
  counts.report("d1", undefined);
  counts.report("d2", undefined);
  assertEquals(counts.of("r").lastError, undefined);
});

Deno.test("the counts do not depend on the order of devices", () => {
  const seed = crypto.getRandomValues(new Uint32Array(1))[0] ?? 1;
  let state = seed;
  const random = (below: number) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor(state / 2 ** 32 * below);
  };
  const reasons: DesiredReason[] = ["UpToDate", "Pending", "Upgrading", "Failed", "RolledBack", "NoArtifact"];
  const counts = new Counts();
  const last = new Map<string, DeviceStatus>();
  for (let step = 0; step < 5_000; step++) {
    const id = `d${random(50)}`;
    const reason = reasons[random(reasons.length)] ?? "UpToDate";
    const desiredRelease = `r${random(3)}`;
    const next = reason === "Failed"
      ? { ...failing(`e${random(5)}`, AT(random(20))), desiredRelease }
      : status(reason, { desiredRelease });
    if (random(10) === 0) {
      counts.report(id, undefined);
      last.delete(id);
    } else {
      counts.report(id, next);
      last.set(id, next);
    }
  }
  const fresh = new Counts();
  for (const [id, device] of last) fresh.report(id, device);
  for (const release of ["r0", "r1", "r2"]) {
    assertEquals(counts.countsOf(release), fresh.countsOf(release), `seed ${seed}`);
    assertEquals(counts.of(release).lastError, fresh.of(release).lastError, `seed ${seed}`);
    assertEquals(counts.of(release).reasons(), fresh.of(release).reasons(), `seed ${seed}`);
    assertEquals(counts.of(release).progress(0), fresh.of(release).progress(0), `seed ${seed}`);
    const sum = TARGET_STATES.reduce((total, name) => total + counts.countsOf(release)[name], 0);
    assertEquals(sum, counts.countsOf(release).targets, `seed ${seed}`);
  }
});

Deno.test("updater versions are counted, the most common first, up to the limit", () => {
  const counts = new Counts();
  counts.report("d1", status("UpdaterTooOld", { updaterVersion: "1.0.0" }));
  for (const id of ["d2", "d3"]) counts.report(id, status("Pending", { updaterVersion: "2.0.0" }));
  assertEquals(counts.updatersOf("r"), {
    updaters: [{ version: "2.0.0", devices: 2 }, { version: "1.0.0", devices: 1 }],
    updaterTooOld: 1,
  });
  counts.report("d1", status("Pending", { updaterVersion: "2.0.0" }));
  assertEquals(counts.updatersOf("r"), { updaters: [{ version: "2.0.0", devices: 3 }] });
  assertEquals(counts.report("d1", status("Pending")), ["r"]);
  for (let count = 2; count <= UPDATER_VERSIONS_MAX + 1; count++) {
    counts.report(`e${count}`, status("Pending", { updaterVersion: `3.0.${count}` }));
    assertEquals(counts.updatersOf("r").updaters?.length, Math.min(count, UPDATER_VERSIONS_MAX));
  }
});

Deno.test("downloaded bytes are summed over the latest attempts for the release, by version", () => {
  const counts = new Counts();
  const report = (id: string, releaseName: string, downloadedBytes: number, targetVersion = "2.2.0") => {
    const times = { startedAt: AT(0), updatedAt: AT(0) };
    const upgrade = { phase: "complete", releaseName, targetVersion, downloadedBytes, ...times } as const;
    counts.report(id, status("UpToDate", { upgrade }));
    return counts.of("r").count("downloaded 2.2.0");
  };
  assertEquals([report("d1", "r", 5), report("d2", "r", 7), report("d3", "older", 9)], [5, 12, 12]);
  assertEquals(report("d1", "r", Number.MAX_SAFE_INTEGER), DOWNLOAD_COUNTED_MAX_BYTES + 7);
  assertEquals(report("d1", "r", 1), 8);
  assertEquals(report("d4", "r", 100, "2.1.0"), 8);
});

Deno.test("a target that waits for its updater is counted apart from those that stay ineligible", () => {
  const counts = new Counts();
  counts.report("d1", status("UpdaterUnavailable"));
  assertEquals([counts.countsOf("r").ineligible, counts.of("r").count("awaitingUpdater")], [1, 1]);
  assertEquals(counts.report("d1", status("NoArtifact")), ["r"]);
  assertEquals([counts.countsOf("r").ineligible, counts.of("r").count("awaitingUpdater")], [1, 0]);
});
