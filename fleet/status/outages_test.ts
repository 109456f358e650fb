/** The thresholds of outages, and the promise that no rollout or task hides one. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { defined } from "../../contracts/core/defined.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { HOLD_REASONS, type RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { SYSTEM_UPGRADE_PHASES } from "../../contracts/updater/system_upgrade.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import {
  addDevices,
  addRun,
  conditionSince,
  heldRollout,
  MINUTE_MS,
  silentFor,
} from "../../testing/fleetctl/troubled_fleet.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { seededRandom } from "../../testing/seeded_random.ts";
import { bestStateOf, isDeploymentOut } from "./outages.ts";
import { readFleetView } from "./read_view.ts";

const DAY = 1_440;
/** For how many minutes a shop is closed. */
const NIGHT = 780;
const SHOP = { site: "harbour" };
const VEHICLE = { intermittent: "true", site: "depot" };
const ON_HOLD = { conditions: [conditionSince("OnHold", "True", DAY)] };

type Devices = readonly [count: number, status: Partial<DeviceStatus>, labels?: Record<string, string>];

function downFor(minutes: number): Partial<DeviceStatus> {
  return { applications: { reason: "Unhealthy", since: ago(minutes * MINUTE_MS) } };
}

async function fleetOf(...groups: Devices[]) {
  const fleet = await MemoryFleet.open();
  for (const [index, group] of groups.entries()) await addDevices(fleet, `g${index}`, ...group);
  return fleet;
}

async function reportOn(fleet: MemoryFleet) {
  return checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS);
}

async function codesOf(...groups: Devices[]) {
  const { findings } = await reportOn(await fleetOf(...groups));
  return findings.map(({ code, urgent }) => urgent ? `${code}!` : code);
}

Deno.test("the head of status counts every state, and a hold excuses only an offline device", async () => {
  const fleet = await fleetOf(
    [4, {}],
    [2, { ...downFor(1), ...ON_HOLD }],
    [1, { applications: { reason: "Installing", since: ago(0) } }],
    [3, { ...silentFor(20), ...ON_HOLD }],
    [1, silentFor(20)],
  );
  assertEquals((await reportOn(fleet)).states, { up: 4, down: 2, silent: 1, excused: 4 });
  assertStringIncludes(
    (await runLine(fleet, "status")).out.replace(/\s+/g, " "),
    "7 of 11 devices online, 2 of them down, 1 of them installing, 3 on hold or intermittent, 1 silent.",
  );
});

Deno.test("status gives no all-clear while a device is down, even before any finding reports it", async () => {
  const { out } = await runLine(await fleetOf([1, downFor(0)]), "status");
  assertEquals(out, "Nothing is urgent. 1 of 1 device online, 1 of them down.\n");
});

Deno.test("a site is urgent once most of its devices have been down for 15 minutes, however far apart they failed", async () => {
  const isUrgent = async (...groups: Devices[]) =>
    (await codesOf([2, downFor(30 * DAY), SHOP], ...groups)).includes("SiteDown!");
  assertEquals(await isUrgent(), false);
  assertEquals(await isUrgent([1, downFor(14), SHOP]), false);
  assertEquals(await isUrgent([1, downFor(15), SHOP], [2, {}, SHOP]), true);
  assertEquals(await isUrgent([1, downFor(15), SHOP], [3, {}, SHOP]), false);
  assertEquals(await isUrgent([1, downFor(9 * DAY), SHOP]), true);
  assertEquals(await isUrgent([1, silentFor(10), SHOP]), true);
  assertEquals(await isUrgent([1, { ...silentFor(10), ...ON_HOLD }, SHOP]), false);
});

Deno.test("one finding names all the sites that are down", async () => {
  const { findings } = await reportOn(await fleetOf([3, downFor(20), SHOP], [3, downFor(20), { site: "airport" }]));
  assertEquals(findings.filter(({ urgent }) => urgent).map(({ what }) => what), [
    "An application is down on 6 of 6 devices at 2 sites: airport, harbour",
  ]);
});

Deno.test("a deployment is out if it is down on at least 3 targets and over 10%", () => {
  const cases = [[2, 2], [3, 29], [3, 30], [3, 31]] as const;
  assertEquals(cases.map(([down, targets]) => isDeploymentOut({ down, targets })), [false, true, false, false]);
});

Deno.test("a deployment that has run is out on one device, unless another target is up or excused", () => {
  for (const [other, expected] of [["up", false], ["excused", false], ["silent", true], ["down", true]] as const) {
    const states = { down: 1, targets: 2, bestState: bestStateOf(["down", other]) };
    assertEquals([true, false].map((hasRun) => isDeploymentOut({ ...states, hasRun })), [expected, false], other);
  }
});

Deno.test("a site stays urgent for 15 minutes after a repeated outage of most of its devices", async () => {
  const upFor = (minutes: number, periods: number) => ({
    lastOutage: { from: ago(60 * MINUTE_MS), until: ago(minutes * MINUTE_MS), periods, downMs: 15 * MINUTE_MS },
  });
  assertEquals(await codesOf([3, upFor(14, 2), SHOP]), ["SiteDown!"]);
  assertEquals(await codesOf([3, upFor(15, 2), SHOP]), []);
  assertEquals(await codesOf([3, upFor(1, 1), SHOP]), []);
  assertEquals(await codesOf([2, upFor(1, 2), SHOP], [1, { ...upFor(5, 1), ...downFor(0) }, SHOP]), ["SiteDown!"]);
});

Deno.test("a site with no device online is urgent from 10 minutes to 12 hours after the last fell silent", async () => {
  const isUrgent = async (...groups: Devices[]) =>
    (await codesOf([1, {}], [2, silentFor(2 * DAY), SHOP], ...groups)).includes("SiteSilent!");
  for (const [minutes, expected] of [[9, false], [10, true], [720, true], [721, false]] as const) {
    const last: Devices = [1, silentFor(minutes), SHOP];
    assertEquals(await isUrgent(last), expected);
    assertEquals(await isUrgent(last, [1, silentFor(2 * DAY), SHOP]), expected);
    assertEquals(await isUrgent(last, [1, {}, SHOP]), false);
  }
  assertEquals(await isUrgent([1, silentFor(60), SHOP], [1, silentFor(3), SHOP]), false);
});

Deno.test("excused devices do not make a site without online devices urgent, until they are late", async () => {
  const lateFor = (minutes: number) => ({
    ...silentFor(600),
    absences: [2, 1].map((days) => ({
      from: ago((days * DAY + 600) * MINUTE_MS),
      until: ago((days * DAY + 90 + minutes) * MINUTE_MS),
    })),
  });
  const isUrgent = async (...groups: Devices[]) =>
    (await codesOf([1, {}], [2, silentFor(400), SHOP], ...groups)).includes("SiteSilent!");
  assertEquals(await isUrgent([1, { ...silentFor(20), ...ON_HOLD }, SHOP]), false);
  assertEquals(await isUrgent([1, silentFor(20), { ...VEHICLE, ...SHOP }]), false);
  assertEquals(await isUrgent([2, lateFor(-1), SHOP]), false);
  assertEquals(await isUrgent([2, lateFor(10), SHOP]), true);
  assertEquals(await isUrgent([1, lateFor(20), SHOP], [1, lateFor(5), SHOP]), true);
  assertEquals(await isUrgent([1, lateFor(20), SHOP], [3, lateFor(-60), SHOP]), false);
});

Deno.test("a site that went silent earlier does not explain devices that fall silent elsewhere", async () => {
  const codes = await codesOf([1, {}], [2, silentFor(400), SHOP], [1, silentFor(200), SHOP], [3, silentFor(20)]);
  assertEquals(codes, ["DevicesSilent!"]);
});

/** The findings about one online device, and a shop whose devices fell silent some minutes after their enrollment. */
async function newShopFindings(tills: [silentMinutes: number, enrolledMinutesBefore: number][], online = 1) {
  const fleet = await fleetOf([online, {}], ...tills.map(([minutes]): Devices => [1, silentFor(minutes), SHOP]));
  const { view } = await readFleetView(fleet.access);
  for (const [index, [minutes, before]] of tills.entries()) {
    const name = `g${index + 1}-1`;
    const device = await fleet.store.get("Device", name);
    assert(device !== null);
    const creationTimestamp = ago((minutes + before) * MINUTE_MS);
    view.putDevice(name, { ...device, metadata: { ...device.metadata, creationTimestamp } });
  }
  return checkedReport(view, FLEET_NOW_MS).findings.map(({ code, urgent }) => urgent ? `${code}!` : code);
}

Deno.test("a site whose devices fell silent one by one can wait if most did so within a day of their enrollment", async () => {
  const findingsAfter = (...enrolled: number[]) =>
    newShopFindings(enrolled.map((minutes, index) => [20 + 10 * index, minutes]));
  // The devices fell silent within an hour, so they would page for the whole fleet if the site did not explain them.
  assertEquals(await findingsAfter(20, 20, 20), ["SiteSilent"]);
  assertEquals(await findingsAfter(DAY, DAY, DAY + 1), ["SiteSilent"]);
  assertEquals(await findingsAfter(DAY, DAY + 1, DAY + 1), ["SiteSilent!"]);
  assertEquals(await findingsAfter(20, 20, 9 * DAY, 9 * DAY), ["SiteSilent!"]);
  assertEquals(await findingsAfter(-1, -1, -1), ["SiteSilent!"]);
});

Deno.test("new devices page if their site goes dark at once, or if the whole fleet is silent", async () => {
  assertEquals(await newShopFindings([[20, 60], [21, 60], [22, 60]]), ["SiteSilent!"]);
  assertEquals(await newShopFindings([[20, 60], [30, 60], [40, 60]], 0), ["DevicesSilent!", "SiteSilent"]);
});

/** Went off some minutes ago. On the two days before, it went off at the same time for 13 hours. */
function closedFor(minutes: number): Partial<DeviceStatus> {
  return { ...silentFor(minutes), absences: nightsUntil(minutes + DAY - NIGHT, 2) };
}

/** Came back some minutes ago from the last of some nights. */
function openFor(minutes: number, nights = 3): Partial<DeviceStatus> {
  return { livenessSince: ago(minutes * MINUTE_MS), absences: nightsUntil(minutes, nights) };
}

/** The absences of consecutive nights, oldest first. The last one ended some minutes ago. */
function nightsUntil(minutes: number, nights: number) {
  const ends = Array.from({ length: nights }, (_, index) => minutes + (nights - 1 - index) * DAY);
  return ends.map((end) => ({ from: ago((end + NIGHT) * MINUTE_MS), until: ago(end * MINUTE_MS) }));
}

/** The findings about a fleet in which the devices of every site were enrolled some minutes before their last change. */
async function chainFindings(groups: Devices[], enrolledMinutesBefore = 2 * DAY) {
  const fleet = await fleetOf(...groups);
  const { view } = await readFleetView(fleet.access);
  for (const device of await fleet.store.list("Device")) {
    const { metadata, status } = device;
    if (metadata.labels?.site === undefined) continue;
    const enrolledMs = Date.parse(status?.livenessSince ?? "") - enrolledMinutesBefore * MINUTE_MS;
    const creationTimestamp = new Date(enrolledMs).toISOString();
    view.putDevice(metadata.name, { ...device, metadata: { ...metadata, creationTimestamp } });
  }
  return checkedReport(view, FLEET_NOW_MS).findings;
}

/** Whether anything is urgent if a new shop has been dark for some minutes, beside these other devices. */
async function newShopPages(darkMinutes: number, ...others: Devices[]) {
  const findings = await chainFindings([[3, silentFor(darkMinutes), SHOP], ...others]);
  return findings.some(({ urgent }) => urgent);
}

Deno.test("a new site can wait while most other devices are off as usual", async () => {
  assertEquals(await newShopPages(20, [4, closedFor(20)], [3, {}]), false);
  assertEquals(await newShopPages(20, [4, closedFor(20)], [4, {}]), true);
  assertEquals(await newShopPages(20, [4, silentFor(20), VEHICLE], [1, {}]), true);
});

Deno.test("a site counts as new for three weeks", async () => {
  for (const [minutes, expected] of [[21 * DAY - 1, false], [21 * DAY, false], [21 * DAY + 1, true]] as const) {
    const findings = await chainFindings([[3, silentFor(20), SHOP], [4, closedFor(20)]], minutes);
    assertEquals(findings.map(({ code, urgent }) => [code, urgent]), [["SiteSilent", expected]]);
  }
});

Deno.test("a new site pages if it goes dark while the other devices are on, even just after their return", async () => {
  assertEquals(await newShopPages(20, [4, openFor(240)]), true);
  assertEquals(await newShopPages(20, [4, openFor(30)]), true);
});

Deno.test("a new site that stays dark is urgent for 12 hours, from two hours after the others' return", async () => {
  for (const [open, expected] of [[0, false], [119, false], [120, true], [839, true], [840, false]] as const) {
    assertEquals(await newShopPages(NIGHT + open, [4, openFor(open)]), expected, `after ${open} minutes`);
  }
});

Deno.test("a new site that stays dark does not page while the others open one by one, or on later mornings", async () => {
  assertEquals(await newShopPages(600, [2, closedFor(600)], [2, openFor(10)], [2, {}]), false);
  assertEquals(await newShopPages(DAY + NIGHT + 180, [4, openFor(180)]), false);
});

Deno.test("a new site that stays dark after an outage of the whole fleet pages without a delay", async () => {
  assertEquals(await newShopPages(600, [4, openFor(30, 1)]), true);
});

Deno.test("new sites that close together do not page for the fleet, and hide no other silence", async () => {
  const closing: Devices[] = [[3, silentFor(20), { site: "airport" }], [12, closedFor(20)]];
  assertEquals(await newShopPages(20, ...closing), false);
  assertEquals(await newShopPages(20, ...closing, [3, silentFor(20)]), true);
});

Deno.test("a new site whose devices are switched off one by one does not page for the fleet", async () => {
  const tills = [12, 18, 24].map((minutes): Devices => [1, silentFor(minutes), SHOP]);
  const pages = async (...others: Devices[]) =>
    (await chainFindings([...tills, ...others])).some(({ urgent }) => urgent);
  for (const lastDevice of [{}, silentFor(5)]) {
    assertEquals(await pages([1, lastDevice, SHOP], [12, closedFor(24)]), false);
    assertEquals(await pages([1, lastDevice, SHOP], [12, openFor(240)]), true);
  }
});

Deno.test("the servers of new sites page for the fleet if they go silent while their tills are off as usual", async () => {
  const shops = ["a", "b", "c"].flatMap((
    site,
  ): Devices[] => [[1, silentFor(20), { site }], [3, closedFor(240), { site }]]);
  assertEquals((await chainFindings(shops)).some(({ urgent }) => urgent), true);
});

Deno.test("the finding about a new site says why it can wait, and why it no longer can", async () => {
  const [closed] = await chainFindings([[3, silentFor(20), SHOP], [4, closedFor(20)]]);
  assertStringIncludes(closed?.why.join() ?? "", "may just be closed");
  const [overdue] = await chainFindings([[3, silentFor(NIGHT + 120), SHOP], [4, openFor(120)]]);
  assertStringIncludes(overdue?.why.join() ?? "", "still dark two hours after");
});

Deno.test("single intermittent devices are listed after a week", async () => {
  assertEquals(await codesOf([9, silentFor(7 * DAY - 1), VEHICLE], [1, {}, VEHICLE]), []);
  assertEquals(await codesOf([9, silentFor(7 * DAY + 20), VEHICLE], [1, {}, VEHICLE]), ["DevicesSilent"]);
});

Deno.test("the absence of all intermittent devices can wait after a day, and is urgent after four", async () => {
  const verdicts = [[DAY - 1, ""], [DAY, "DevicesSilent"], [4 * DAY - 1, "DevicesSilent"], [
    4 * DAY,
    "DevicesSilent!",
  ]] as const;
  for (const [minutes, expected] of verdicts) {
    assertEquals((await codesOf([1, silentFor(minutes), VEHICLE])).join(), expected);
    assertEquals((await codesOf([3, silentFor(minutes), VEHICLE], [1, {}])).join(), expected);
    assertEquals(await codesOf([2, silentFor(minutes), VEHICLE], [1, {}]), []);
  }
  assert(!(await codesOf([9, silentFor(3 * DAY), VEHICLE], [1, silentFor(30 * DAY)])).includes("DevicesSilent!"));
});

Deno.test("the page for intermittent devices ends after 12 hours, unless the whole fleet is silent", async () => {
  const awayFor = (minutes: number): Devices => [3, silentFor(minutes), VEHICLE];
  assertEquals(await codesOf(awayFor(4.5 * DAY), [1, {}]), ["DevicesSilent!"]);
  assertEquals(await codesOf(awayFor(30 * DAY)), ["DevicesSilent!"]);
  const { findings: [finding] } = await reportOn(await fleetOf(awayFor(4.5 * DAY + 1), [1, {}]));
  assertEquals([finding?.urgent, finding?.next], [false, "Each device catches up by itself when it reconnects"]);
  assertStringIncludes(finding?.why.join() ?? "", "fleetctl device hold NAME --until");
  assertEquals(await codesOf([3, { ...silentFor(4 * DAY), ...ON_HOLD }, VEHICLE], [1, {}]), []);
});

Deno.test("an intermittent device does not delay the page when the other devices fall silent too", async () => {
  assertEquals(await codesOf([1, silentFor(20), VEHICLE], [2, silentFor(21)]), ["DevicesSilent!"]);
  assertEquals(await codesOf([1, silentFor(300), VEHICLE], [2, silentFor(20)]), ["DevicesSilent!"]);
  assertEquals(await codesOf([1, silentFor(5), VEHICLE], [2, silentFor(20)]), ["DevicesSilent"]);
});

Deno.test("the finding about silence names the label for devices that come and go", async () => {
  const { findings: [finding] } = await reportOn(await fleetOf([9, silentFor(20)]));
  assertStringIncludes(finding?.next ?? "", "intermittent=true");
});

Deno.test("no state of a rollout or a task makes an outage less visible or less urgent", async () => {
  const urgentCodes = new Set<string>();
  for (let seed = 1; seed <= 200; seed++) {
    const random = seededRandom(seed);
    const upTo = (most: number) => Math.floor(random() * (most + 1));
    const pick = <T>(choices: readonly T[]) => choices[upTo(choices.length - 1)] as T;
    const [unhealthy, silent, up, minutes] = [upTo(5), upTo(7), pick([0, 2, 12]), pick([5, 12, 30, DAY])];
    const groups: Devices[] = [
      [silent, silentFor(minutes), pick([{}, SHOP])],
      [unhealthy, downFor(minutes), pick([{}, SHOP])],
      [up, {}],
    ];
    const targets = unhealthy + silent + up;
    const isOut = isDeploymentOut({ down: unhealthy, targets, hasRun: true, bestState: up > 0 ? "up" : "down" });
    const health = defined({ targets, unhealthy, outageSince: isOut ? ago(minutes * MINUTE_MS) : undefined });
    const anyRollout = (): RolloutStatus => {
      const { hold, ...rollout } = heldRollout(pick(HOLD_REASONS));
      return defined({
        ...rollout,
        phase: pick(["Starting", "Canaries", "Waves", "Observing", "Succeeded"] as const),
        hold: pick([undefined, hold, hold && { ...hold, urgentUntil: ago(0) }]),
        dying: pick([undefined, 1, 3]),
      });
    };

    const [resting, busy] = [await fleetOf(...groups), await fleetOf(...groups)];
    await resting.deployment("web", {}, { ...health, ready: targets, failed: 0, pending: 0, observedGeneration: 1 });
    const failed = upTo(targets);
    const pending = upTo(targets - failed);
    const status: FleetDeploymentStatus = {
      ...health,
      ...{ failed, pending, waiting: upTo(pending), ready: targets - failed - pending },
      rollout: anyRollout(),
      observedGeneration: pick([0, 1, 1, 1]),
      conditions: pick([[], [conditionSince("Degraded", "True", 1)], [conditionSince("Accepted", "False", 1)]]),
    };
    await busy.deployment("web", { paused: pick([true, false]) }, status);
    await busy.release("agent", {}, sampleReleaseStatus({ targets, current: upTo(targets), rollout: anyRollout() }));
    // The task's devices are the silent ones.
    const phase = pick(["rebooting", pick(SYSTEM_UPGRADE_PHASES)] as const);
    await addRun(busy, "g0", Array(Math.max(1, silent)).fill(phase), minutes);

    const [before, after] = [await reportOn(resting), await reportOn(busy)];
    assertEquals([after.states, after.sites], [before.states, before.sites], `seed ${seed}`);
    for (const outage of before.findings.filter(({ code }) => code !== "NoTargets")) {
      const shown = after.findings.find(({ subject, what, why }) =>
        subject === outage.subject && [what, ...why].includes(outage.what)
      );
      assert(shown !== undefined, `seed ${seed} hides: ${outage.what}`);
      assert(shown.urgent || !outage.urgent, `seed ${seed} calms: ${outage.what}`);
      if (outage.urgent) urgentCodes.add(outage.code);
    }
  }
  assertEquals([...urgentCodes].sort(), ["DeploymentFailing", "DevicesSilent", "SiteDown", "SiteSilent"]);
});
