import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { fleetctlTest } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import { withOperator } from "./with_operator.ts";
import { digest } from "../../../testing/samples/operator_samples.ts";

const RELEASE = JSON.stringify({
  apiVersion: "fleet.nationtech.io/v1alpha1",
  kind: "AgentRelease",
  metadata: { name: "agent-1-1" },
  spec: {
    version: "1.1.0",
    artifacts: [{ arch: "x86_64", form: "script", url: "https://a.example/b", sha256: digest("a"), maxBytes: 1_000 }],
    allowedGroups: ["edge"],
    targetSelector: {},
    soakSeconds: 0,
  },
});

fleetctlTest("previews exactly what the operator then does, and lists the devices behind its counts", async (world) => {
  await withOperator(world, async (fleet) => {
    fleet.device("good", { downloadedBytes: 1_024 });
    fleet.device("bad", { outcome: () => "rolled-back", downloadedBytes: 2_048 });
    fleet.device("broken", { outcome: () => "rollback-failed" });
    fleet.device("arm", { arch: "aarch64" });
    fleet.device("old", { capabilities: [] });
    fleet.device("new", { version: "1.1.0" });
    const ids = ["arm", "bad", "broken", "good", "new", "old"];
    for (const id of ids) await fleet.groups(id, ["edge"]);
    for (const id of ids) await fleet.untilDevice(id, ({ desiredReason }) => desiredReason === "NoRelease");

    const preview = JSON.parse(
      (await world.command(["apply", "-f", "-", "--dry-run", "-o", "json"], { stdin: RELEASE })).out,
    );
    assertEquals(preview.impact.releases[0], {
      release: "agent-1-1",
      targets: 6,
      wouldUpgrade: 3,
      others: { NoArtifact: 1, UpToDate: 1, UpdaterTooOld: 1 },
      canaries: 0,
      canariesOnline: 0,
      gained: 6,
      lost: 0,
      tied: 0,
    });
    assertEquals(
      (await world.command(["apply", "-f", "-"], { stdin: RELEASE })).out,
      "agentrelease/agent-1-1 created\n",
    );
    await fleet.untilRelease("agent-1-1", { targets: 6, current: 2, rolledBack: 1, quarantined: 1, ineligible: 2 });
    const attempts = [...fleet.devices.values()].flatMap(({ executed }) =>
      executed.length > 0 ? [executed.length] : []
    );
    assertEquals(attempts, [1, 1, 1]);

    const behind = async (phase: string) => {
      const { out } = await world.command(["release", "devices", "agent-1-1", "--phase", phase, "-o", "name"]);
      return out.trim().split("\n").map((line) => line.replace("device/", ""));
    };
    assertEquals(await behind("targets"), ids);
    assertEquals(await behind("current"), ["good", "new"]);
    assertEquals(await behind("rolled-back"), ["bad"]);
    assertEquals(await behind("quarantined"), ["broken"]);
    assertEquals(await behind("ineligible"), ["arm", "old"]);

    const release = (await world.command(["describe", "release", "agent-1-1"])).out;
    assert(release.includes("State:         Stuck"), release);
    assert(/quarantined +1\n/.test(release) && release.includes("fleet-updater repair"), release);
    const device = (await world.command(["describe", "device", "bad"])).out;
    assert(
      device.includes("rolling-back") &&
        device.includes("RolledBack: The previous agent is running again. The upgrade to 1.1.0 failed"),
      device,
    );
    assert(/Downloaded: +3.0 KiB/.test(release) && /Downloaded: +2.0 KiB/.test(device), release + device);
    const broken = (await world.command(["describe", "device", "broken"])).out;
    assert(
      broken.includes("rollback-failed") && broken.includes("lift the quarantine: fleet-updater repair"),
      broken,
    );
    const arm = (await world.command(["describe", "device", "arm"])).out;
    assert(arm.includes("NoArtifact: Release agent-1-1 has no artifact for aarch64, build type script"), arm);
  });
});

fleetctlTest("retries only the devices that failed", async (world) => {
  await withOperator(world, async (fleet) => {
    let good = false;
    const bad = fleet.device("bad", { outcome: () => good ? "complete" : "failed" });
    const fine = fleet.device("fine");
    for (const id of ["bad", "fine"]) await fleet.groups(id, ["edge"]);
    await world.command(["apply", "-f", "-"], { stdin: RELEASE });
    await fleet.untilRelease("agent-1-1", { targets: 2, current: 1, failed: 1 });
    good = true;
    const retry = await world.command(["release", "retry", "agent-1-1"]);
    assertEquals([retry.code, retry.out], [0, "agentrelease/agent-1-1 retried (revision 1 -> 2)\n"]);
    assert(retry.err.includes("the waves start over"), retry.err);
    await fleet.untilRelease("agent-1-1", { targets: 2, current: 2, failed: 0 });
    assertEquals([bad.executed.length, fine.executed.length], [2, 1]);
    assertEquals(
      (await world.command(["wait", "release/agent-1-1", "--for", "condition=Ready", "--timeout", "1m"])).code,
      0,
    );
    const table = (await world.command(["get", "releases"])).out;
    assert(/agent-1-1 +1\.1\.0 +2 +0 +Complete +2\/2 +0 +- /.test(table), table);
    const status = await world.bus.bucket(BUCKETS.upgradeStatus);
    assert((await status.get("bad")) !== null);
  });
});
