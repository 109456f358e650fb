/** What `fleetctl` says about resources that an earlier operator is too old for. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { testWithRelease, THIRD_RELEASE } from "./kept_releases.ts";
import { IMAGE, MixedFleet, operatorLogin, resource, until } from "./mixed_fleet.ts";

const PLACEMENT = { allowedGroups: ["edge"], targetSelector: {} };
const REBOOT = { ...PLACEMENT, deadlineSeconds: 900, rebootV1: {} };
const WEEKLY = resource("TaskSchedule", "weekly", { schedule: { cron: "0 3 * * 0" }, template: REBOOT });

function deployment(name: string, container: object, fields: object = {}) {
  const containers = [{ name: "app", image: IMAGE, ...container }];
  return resource("FleetDeployment", name, { ...PLACEMENT, podmanV0: { containers }, ...fields });
}

async function operatorVersion(mixed: MixedFleet): Promise<string | undefined> {
  return /Operator: +(\d\S*)/.exec(await mixed.run("version"))?.[1];
}

/** Checks that `status` and `describe` name the feature that the operator is too old for, and promise no reboot. */
async function assertTooOldFor(mixed: MixedFleet, features: Readonly<Record<string, string>>): Promise<void> {
  const status = await mixed.run("status");
  const findings = status.matchAll(/(\S+): (.*) \(NotAccepted\)/g);
  const reported = Array.from(findings, ([, subject, what = ""]) => [subject, what.split(",")[0]]);
  const expected = Object.entries(features).map((
    [name, feature],
  ) => [name, `fleet-operator is too old for ${feature}`]);
  assertEquals(reported.sort(), expected.sort());
  assertEquals(status.match(/Planning|tick of/g), null);
  for (const [subject = "", problem = ""] of expected) {
    assertStringIncludes(await mixed.run("describe", subject), problem);
  }
}

testWithRelease(
  "fleetctl says that an earlier operator is too old for the reboots it refuses",
  async ({ programs }) => {
    await using mixed = await MixedFleet.start({ devices: {}, operator: programs["fleet-operator"] });
    // Without devices, the fleet counts as started while the operator is still creating its buckets.
    await until("the operator's version", () => operatorVersion(mixed));
    await mixed.run("task", "run", "r", "--group", "edge", "--reboot", "--yes");
    await mixed.apply(WEEKLY);
    // That operator refuses such a spec within moments, so this is the state that a user sees.
    await mixed.run("wait", "task/r", "--for", "condition=Accepted=False", "--timeout", "1m");
    await mixed.run("wait", "schedule/weekly", "--for", "condition=Accepted=False", "--timeout", "1m");
    await assertTooOldFor(mixed, { "task/r": "reboots", "schedule/weekly": "reboots" });
  },
  { only: [THIRD_RELEASE] },
);

testWithRelease("fleetctl names the features that a downgrade of the operator has ended", async (release) => {
  await using mixed = await MixedFleet.start({ devices: {} });
  await mixed.apply(
    WEEKLY,
    deployment("nightly", {}, { window: { start: "02:00", end: "04:00" } }),
    deployment("reaping", { init: true }),
    deployment("plain", {}),
  );
  await mixed.run("wait", "schedule/weekly", "--for", "condition=Accepted", "--timeout", "1m");
  assertEquals((await mixed.run("status")).match(/too old|tick of/g), ["tick of"]);

  await mixed.operator.stop();
  const program = release.programs["fleet-operator"].path;
  await using earlier = await FleetOperator.create({ ...operatorLogin(mixed.fleet), fleetSize: 10, program });
  earlier.start();
  await until("the earlier operator", async () => await operatorVersion(mixed) === release.version);
  await assertTooOldFor(mixed, {
    "schedule/weekly": "reboots",
    "deployment/nightly": "change windows",
    "deployment/reaping": "init and checkout",
  });
}, { only: [THIRD_RELEASE] });
