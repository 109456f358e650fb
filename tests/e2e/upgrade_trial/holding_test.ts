/** A local hold delays the rollback of packages and of settings, by two hours at most. */
import { assert, assertEquals } from "@std/assert";
import { HOLD_DELAY_MAX_MS } from "../../../updater/system_upgrade/guard_record.ts";
import { OFFLINE, test, type TrialDevice } from "../../integration/apt/trial_device.ts";
import { type Boot, NEVER, type Workspace } from "../../integration/apt/workspace.ts";

const TRIAL_S = 600;
const DELAY_MAX_S = HOLD_DELAY_MAX_MS / 1_000;
const DAY_S = 86_400;
/** A boot that stays offline, and is never switched off. */
const STRANDED: Boot = { ...OFFLINE, powerOffS: NEVER };

function holdFor(space: Workspace, seconds: number): void {
  const until = new Date(1_000 * (space.bootedAtS + space.uptimeS + seconds)).toISOString();
  space.write({ "device/var/lib/harmony-fleet/updater/hold.json": JSON.stringify({ until, reason: "repair" }) });
}

/** Checks that the hold has had its two hours, apart from the guard's allowances, and no more. */
function assertWholeDelay(delayS: number, allowanceS = 0): void {
  assert(delayS >= DELAY_MAX_S - 300 - allowanceS && delayS <= DELAY_MAX_S + 300, `the delay was ${delayS} s`);
}

const LAYERS: [string, (device: TrialDevice) => Promise<unknown>, string][] = [
  ["packages", (device) => device.upgrade(), "new/own"],
  ["settings", async (device) => device.space.dpkgInTask("--install", await device.publishSettings()), "old/new"],
];
for (const [name, install, layers] of LAYERS) {
  test(`${name} go back when the hold ends, and stay if the checks pass by then`, async (device, space) => {
    await install(device);
    holdFor(space, 1_800);
    assertEquals([await device.boot(STRANDED), space.uptimeS, device.layers], ["reboots", 2_100, "old/own"]);

    await device.boot({ agentReadyS: 900 });
    if (name === "settings") await space.retryInTask();
    else await install(device);
    holdFor(space, 1_800);
    assertEquals([await device.boot({ agentReadyS: 1_500 }), device.layers, device.leftovers], ["runs on", layers, []]);
  });

  test(
    `a hold delays ${name} by two hours in all, across a reboot and a clock that falls back`,
    async (device, space) => {
      await install(device);
      holdFor(space, 30 * DAY_S);
      assertEquals([await device.boot({ ...OFFLINE, powerOffS: 3_601 }), device.layers], ["loses power", layers]);
      assertEquals([await device.boot({ ...STRANDED, offS: -10 * DAY_S }), device.layers], ["reboots", "old/own"]);
      assertWholeDelay(3_600 - TRIAL_S + space.uptimeS);
    },
  );

  test(`a reboot late in a hold gives ${name} only the rest of the two hours`, async (device, space) => {
    await install(device);
    holdFor(space, DAY_S);
    assertEquals(await device.boot({ ...OFFLINE, powerOffS: 7_201 }), "loses power");
    // Each round takes as long as it may.
    assertEquals(await device.boot({ agentReadyS: 90, natsLostS: 0, stepS: 45 }), "reboots");
    assert(7_200 - TRIAL_S + space.uptimeS <= DELAY_MAX_S, `the last boot took ${space.uptimeS} s`);
  });

  for (const [outcome, boot, after] of [["stay", {}, layers], ["go back", STRANDED, "old/own"]] as const) {
    test(
      `after many boots and a hold that ended overnight, ${name} get a check and ${outcome}`,
      async (device, space) => {
        await install(device);
        holdFor(space, 3_600);
        await device.boot({ ...OFFLINE, powerOffS: TRIAL_S + 1 });
        for (let boots = 1; boots < 3; boots++) await device.boot({ ...OFFLINE, powerOffS: 1 });
        await device.boot({ ...boot, offS: DAY_S });
        assertEquals(device.layers, after);
      },
    );
  }
}

test("settings and packages share the two hours", async (device, space) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  holdFor(space, 3_600);
  assertEquals([await device.boot(STRANDED), device.layers], ["reboots", "new/own"]);
  const settingsDelayS = space.uptimeS - TRIAL_S;
  holdFor(space, DAY_S);
  assertEquals([await device.boot(STRANDED), device.layers], ["reboots", "old/own"]);
  assertWholeDelay(settingsDelayS + space.uptimeS - 300, 300);
});

test("during a hold, short boots neither undo the packages at once, nor keep them forever", async (device, space) => {
  await device.upgrade();
  holdFor(space, 30 * DAY_S);
  let boots = 0;
  while (await device.boot({ ...OFFLINE, powerOffS: 1 }) === "loses power") assert(++boots < 20, "it never goes back");
  assertEquals([boots, device.layers], [9, "old/own"]);
});

test(
  "a rollback that has begun reboots in spite of a hold, and so does one after a cut in dpkg",
  async (device, space) => {
    await device.keep();
    await space.dpkgAs(device.task, "--unpack", "new.deb");
    holdFor(space, DAY_S);
    assertEquals([await device.boot(), space.uptimeS, device.layers], ["reboots", 0, "old/own"]);
    await device.boot();

    await device.upgrade();
    space.remove("device/var/lib/harmony-fleet/updater/hold.json");
    await device.boot({ ...OFFLINE, updaterIdleS: NEVER, powerOffS: TRIAL_S + 1 });
    assertEquals(device.record.state, "system-failed");
    holdFor(space, DAY_S);
    assertEquals([await device.boot(OFFLINE), space.uptimeS, device.layers], ["reboots", 0, "old/own"]);
  },
);

test("the updater reads that the guard waits for a hold, and why", async (device, space) => {
  await space.dpkgInTask("--install", await device.publishSettings());
  holdFor(space, DAY_S);
  await device.boot({ ...OFFLINE, powerOffS: TRIAL_S + 1 });
  const waitingCause = "the agent did not become ready: [network] no route to host";
  assertEquals((await space.record())?.holdDelay, { durationMs: 120_000, waitingCause });
  await device.boot({ ...OFFLINE, powerOffS: 1 });
  assertEquals((await space.record())?.holdDelay, { durationMs: 120_000 });
});
