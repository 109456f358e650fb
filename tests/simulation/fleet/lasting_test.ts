/**
 * Stories in which a rollout meets time, a retry or a secret.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { BUILDS, specOf, usualSoak } from "./changes.ts";
import { GROUP } from "./truth.ts";
import { World } from "./world.ts";

const DAY_MS = 86_400_000;
const NEVER_STARTS = { symptom: "neverStarts", afterS: 0 } as const;

class Shop extends World {
  /** A fleet on which these workloads have finished one after another, some days ago. */
  static async after(days: number, devices: number, contents: readonly number[]): Promise<Shop> {
    const shop = new Shop(100);
    while (shop.machines.size < devices) await shop.enroll();
    await shop.run(35);
    await shop.startOperator();
    await shop.setSecret(GROUP, "first");
    for (const content of contents) {
      await shop.deploy(content);
      await shop.untilAllRun(content);
      await shop.run(120);
    }
    await shop.skip(days * DAY_MS);
    await shop.startOperator();
    await shop.run(30);
    return shop;
  }

  enroll() {
    return this.add(`till-${this.machines.size}`, { build: BUILDS[0], installS: 20 });
  }

  async deploy(content: number): Promise<void> {
    await this.command("apply -f -", await this.edited("deployment", specOf("deployment", content)));
  }

  running(content: number): number {
    return [...this.machines.values()].filter(({ runs }) => runs.deployment?.content === content).length;
  }

  async urgentCodes(): Promise<string[]> {
    return (await this.status()).findings.filter(({ urgent }) => urgent).map(({ code }) => code);
  }

  async until(what: string, isTrue: () => boolean): Promise<void> {
    const endMs = this.nowMs() + 900_000;
    while (!isTrue() && this.nowMs() < endMs) await this.tick();
    assert(isTrue(), `${what}: ${JSON.stringify((await this.resource("deployment"))?.status)}`);
  }

  untilAllRun(content: number): Promise<void> {
    return this.until(`not all run ${content}`, () => this.running(content) === this.machines.size);
  }
}

Deno.test("devices that turn unhealthy after half a year cost a workload neither newcomers nor the next undo", async () => {
  await using shop = await Shop.after(180, 12, [1, 2]);
  const sick = [...shop.machines.values()].slice(-3);
  for (const machine of sick) machine.isUnhealthy = true;
  await shop.run(120);
  const newcomer = await shop.enroll();
  await shop.run(60);
  assertEquals(newcomer.runs.deployment?.content, 2);

  shop.flaws.set(3, NEVER_STARTS);
  await shop.deploy(3);
  await shop.run(60);
  await shop.command("deployment undo web --yes");
  assertMatch(JSON.stringify((await shop.resource("deployment"))?.spec), /app:2/);
});

Deno.test("an application that is down on both of two devices is urgent, also across a restart of the operator", async () => {
  await using shop = await Shop.after(2, 2, [1]);
  const applications = async () => (await shop.store.get("Device", "till-0"))?.status?.applications;
  for (const machine of shop.machines.values()) machine.isUnhealthy = true;
  await shop.run(840);
  const before = await applications();
  assertEquals([await shop.urgentCodes(), before?.reason], [[], "Unhealthy"]);
  await shop.skip(0);
  await shop.startOperator();
  await shop.run(180);
  assertEquals([await shop.urgentCodes(), await applications()], [["DeploymentFailing"], before]);
  for (const machine of shop.machines.values().take(1)) machine.isUnhealthy = false;
  await shop.run(120);
  assertEquals([await shop.urgentCodes(), await applications()], [[], undefined]);
});

Deno.test("health checks that fail for ten minutes in twelve stay urgent until 15 good minutes have passed", async () => {
  await using shop = await Shop.after(2, 3, [1]);
  for (const id of shop.machines.keys()) await shop.command(`label device ${id} site=harbour`);
  const urgentAfter = async (minutes: number, isUnhealthy: boolean) => {
    for (const machine of shop.machines.values()) machine.isUnhealthy = isUnhealthy;
    await shop.run(minutes * 60);
    return await shop.urgentCodes();
  };
  assertEquals([await urgentAfter(10, true), await urgentAfter(2, false)], [[], []]);
  await shop.skip(0);
  await shop.startOperator();
  assertEquals(await urgentAfter(10, true), ["DeploymentFailing", "SiteDown"]);
  assertEquals(await urgentAfter(14, false), ["DeploymentFailing", "SiteDown"]);
  assertEquals(await urgentAfter(3, false), []);
});

Deno.test("the reboot of a system upgrade counts against a new version only once it is overdue", async () => {
  await using shop = await Shop.after(2, 3, [1]);
  const hold = async () => (await shop.resource("deployment"))?.status?.rollout?.hold?.reason;
  const isVersionNamed = async () =>
    (await shop.status()).findings.flatMap(({ why }) => why).some((line) => line.startsWith("Last change"));
  await shop.deploy(2);
  await shop.run(300);
  await shop.store.create("TaskRun", { name: "patch", labels: {}, spec: runSpec() });
  await shop.until("not all reboot", () => shop.machines.values().every(({ isRebooting }) => isRebooting));
  for (const machine of shop.machines.values()) machine.hasNetwork = false;
  await shop.run(19 * 60);
  assertEquals([await hold(), await isVersionNamed()], [undefined, false]);
  await shop.run(4 * 60);
  assertEquals([await hold(), await isVersionNamed()], ["DevicesSilent", true]);
});

Deno.test("devices that are set up and then shipped raise no alarm over an old workload", async () => {
  await using shop = await Shop.after(180, 12, [1, 2]);
  const parcels = [await shop.enroll(), await shop.enroll(), await shop.enroll()];
  await shop.untilAllRun(2);
  await shop.run(120);
  for (const machine of parcels) machine.hasNetwork = false;
  await shop.run(300);
  assertEquals((await shop.status()).findings.filter(({ command }) => command.includes("undo")), []);
  const newcomer = await shop.enroll();
  await shop.run(60);
  assertEquals(newcomer.runs.deployment?.content, 2);
});

Deno.test("a retry finishes a workload once the reason why it did not start is gone", async () => {
  await using shop = await Shop.after(1, 14, [1]);
  shop.flaws.set(2, NEVER_STARTS);
  await shop.deploy(2);
  await shop.run(90);
  shop.flaws.clear();
  let tries = 0;
  shop.onStart = () => tries++;
  assertMatch((await shop.fleetctl("deployment retry web --yes")).err, /: 10 devices/);
  await shop.run(15);
  assertEquals(tries, 10);
  await shop.untilAllRun(2);
});

Deno.test("a corrected secret reaches the devices that failed with the typo, also after a retry", async () => {
  await using shop = await Shop.after(1, 14, [1]);
  await shop.deploy(2);
  await shop.run(10);
  await shop.setSecret(GROUP, "typo");
  await shop.run(120);
  assert((await shop.resource("deployment"))?.status?.rollout?.hold, "the typo holds nothing");
  await shop.command("deployment retry web --yes");
  await shop.run(60);
  await shop.setSecret(GROUP, "right");
  await shop.untilAllRun(2);
  await shop.until("some lack the secret", () => shop.machines.values().every(({ secret }) => secret === "right"));
});

Deno.test("a secret mistyped during a workload's rollout is named, and an undo keeps its word", async () => {
  await using shop = await Shop.after(1, 24, [1]);
  await shop.deploy(2);
  await shop.until("the first wave does not pass", () => shop.running(2) > 10);
  await shop.setSecret(GROUP, "typo");
  await shop.run(180);
  assertMatch((await shop.fleetctl("status")).out, /secret/);
  const { out } = await shop.fleetctl("deployment undo web --yes");
  const promised = Number(/at once: (\d+)/.exec(out)?.[1] ?? 0);
  await shop.until(`fewer than ${promised} went back`, () => shop.running(1) >= promised);
});

Deno.test("a new secret does not end the hold of a workload that crashes after some minutes", async () => {
  await using shop = await Shop.after(1, 14, [1]);
  const latecomer = shop.machines.get("till-13");
  assert(latecomer !== undefined);
  latecomer.hasNetwork = false;
  await shop.run(300);
  shop.flaws.set(2, { symptom: "crashes", afterS: 400 });
  await shop.deploy(2);
  await shop.run(720);
  const reason = async () => (await shop.resource("deployment"))?.status?.rollout?.hold?.reason;
  assertEquals(await reason(), "DevicesRestarting");
  latecomer.hasNetwork = true;
  await shop.setSecret(GROUP, "second");
  await shop.run(900);
  assertEquals([await reason(), latecomer.runs.deployment?.content], ["DevicesRestarting", 1]);
});

Deno.test("a workload that silences its devices before they report is held, and a retry reaches no more of them", async () => {
  await using shop = await Shop.after(1, 24, [1]);
  shop.flaws.set(2, { symptom: "silences", afterS: 0 });
  await shop.deploy(2);
  await shop.run(300);
  assertEquals((await shop.resource("deployment"))?.status?.rollout?.hold?.reason, "DevicesSilent");
  await shop.command("deployment retry web --yes");
  await shop.run(120);
  assertEquals(shop.running(2), 10);
});

for (const [moment, seconds] of [["download it", 10], ["are dead, but not yet missed", 60]] as const) {
  Deno.test(`a retry gives a release no further devices while the first ten ${moment}`, async () => {
    await using shop = await Shop.after(1, 24, []);
    shop.flaws.set(2, { symptom: "silences", afterS: 10 });
    const takers = new Set<string>();
    shop.onStart = ({ machine }) => takers.add(machine.id);
    await shop.command(
      "apply -f -",
      await shop.edited("release", { ...specOf("release", 2), ...usualSoak("release") }),
    );
    await shop.run(seconds);
    await shop.command("release retry agent --yes");
    await shop.run(300);
    assertEquals(takers.size, 10);
  });
}

Deno.test("a rollout that begins while the heartbeats are lost starts with its canary's next one", async () => {
  await using shop = await Shop.after(1, 4, [1]);
  await shop.command("label device till-3 canary=true");
  await shop.run(10);
  shop.loseHeartbeats();
  await shop.deploy(2);
  await shop.until("nobody starts", () => shop.running(2) > 0);
  assertEquals([shop.running(2), shop.machines.get("till-3")?.runs.deployment?.content], [1, 2]);
});

Deno.test("a workload that silences its devices at once costs the release before it nothing", async () => {
  await using shop = await Shop.after(1, 14, [1]);
  await shop.command("apply -f -", await shop.edited("release", { ...specOf("release", 3), ...usualSoak("release") }));
  await shop.run(300);
  shop.flaws.set(2, { symptom: "silences", afterS: 0 });
  await shop.deploy(2);
  await shop.run(300);
  const { hold, phase } = (await shop.resource("release"))?.status?.rollout ?? {};
  assertEquals([phase, hold], ["Observing", undefined]);
});

Deno.test("devices that return, install a workload and die while no operator runs hold it", async () => {
  await using shop = await Shop.after(1, 14, [1]);
  shop.flaws.set(2, { symptom: "silences", afterS: 10 });
  for (const machine of shop.machines.values()) machine.hasNetwork = false;
  await shop.run(300);
  await shop.deploy(2);
  await shop.run(60);
  await shop.stopOperators();
  for (const machine of shop.machines.values()) machine.hasNetwork = true;
  await shop.run(300);
  await shop.startOperator();
  await shop.run(300);
  assertEquals((await shop.resource("deployment"))?.status?.rollout?.hold?.reason, "DevicesSilent");
});

Deno.test("devices that soak one binary of a version do not fill the first wave of another", async () => {
  await using shop = await Shop.after(1, 30, []);
  await shop.command("apply -f -", await shop.edited("release", { ...specOf("release", 2), ...usualSoak("release") }));
  await shop.run(40);
  const { spec } = await shop.store.get("AgentRelease", "agent") ?? {};
  assert(spec !== undefined);
  let starts = 0;
  shop.onStart = () => starts++;
  await shop.store.delete("AgentRelease", "agent");
  const artifacts = spec.artifacts.map((artifact, index) => ({ ...artifact, sha256: String(index).repeat(64) }));
  await shop.store.create("AgentRelease", { name: "agent", labels: {}, spec: { ...spec, artifacts } });
  await shop.run(60);
  assertEquals(starts, 10);
});
