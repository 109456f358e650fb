/**
 * Random fleets under operators that crash, lag and race. The invariants are checked against what the devices did, not
 * against what an operator recorded. `HARMONY_MODEL_SEEDS` sets the number of seeds.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { SimulatedFleet } from "./simulated_fleet.ts";

const SEEDS = Number(Deno.env.get("HARMONY_MODEL_SEEDS") ?? 16);
const SOAK_S = 6;
const STORIES = ["good", "bad canary", "bad elsewhere", "partly bad"] as const;

async function runModel(seed: number, story: (typeof STORIES)[number]): Promise<void> {
  const random = seededRandom(seed);
  const below = (count: number) => Math.floor(random() * count);
  // The operator's retries have jitter.
  using pinned = new DisposableStack();
  pinned.adopt(Math.random, (original) => void (Math.random = original));
  Math.random = seededRandom(seed);
  await using world = new SimulatedFleet();
  const { clock, devices } = world;
  const maxInFlight = story === "bad elsewhere" || below(3) > 0 ? 1 + below(4) : undefined;
  const badShare = { "good": 0, "bad canary": 0, "bad elsewhere": 1, "partly bad": 0.4 }[story];
  for (let index = below(3) + (story === "bad canary" ? 1 : 0); index > 0; index--) {
    await world.add(`c${index}`, { upgradeS: 1 + below(4) });
  }
  const canaries = [...devices];
  if (canaries.length > 0) await world.add("c-dead", { isOnline: false });
  for (let index = 0; index < 14; index++) {
    const failure = random() < badShare ? "version" : below(4) === 0 ? "environment" : undefined;
    await world.add(`d${index}`, { failure, upgradeS: 1 + below(4), isOnline: index > 1 });
  }
  const victim = story === "bad canary" ? canaries[0] : undefined;
  const fate = (["fails", "restarts", "dies"] as const)[below(3)];
  if (victim !== undefined && fate === "fails") victim.failure = "version";

  const violations: string[] = [];
  let isGuarded = true;
  world.broker.stream(BUCKETS.upgradeIntent)?.listen({
    onEnd() {},
    onEntry({ key }) {
      const hasOpened = victim === undefined &&
        canaries.every(({ version, startedAtMs }) =>
          version === "1.1.0" && clock.nowMs() - startedAtMs >= SOAK_S * 1_000
        );
      if (isGuarded && !hasOpened && !canaries.some(({ id }) => id === key)) violations.push(`${key} passed the gate`);
    },
  });
  const seen = { ended: 0, failed: 0, startedSinceBrake: 0 };
  world.onReport = (device, phase) => {
    if (phase === "preparing") seen.startedSinceBrake++;
    else seen.ended++;
    if (phase === "failed" && device.failure === "version") seen.failed++;
    if (seen.failed < 3 || seen.failed <= seen.ended / 10) seen.startedSinceBrake = 0;
    if (device.executed.length > 1) violations.push(`${device.id} tried twice`);
    if (maxInFlight === undefined) return;
    if (isGuarded && seen.startedSinceBrake >= maxInFlight) violations.push(`${device.id} ran through the brake`);
    const inFlight = devices.filter(({ isOnline, running }) => isOnline && running !== undefined).length;
    if (inFlight > maxInFlight) violations.push(`${inFlight} in flight`);
  };

  const start = () =>
    world.operator({
      diesAt: 5 + below(120),
      lagMs: () => [0, 0, 0, 500, 3_000, 10_000][below(6)] ?? 0,
      latencyMs: () => [0, 0, 250, 1_500][below(4)] ?? 0,
    });
  const operators = [await start(), await start(), await start()];
  const step = async () => {
    await world.run(1);
    if (victim?.version === "1.1.0" && clock.nowMs() - victim.startedAtMs >= (SOAK_S - 2) * 1_000) {
      if (fate === "dies") victim.isOnline = false;
      else victim.restart();
    }
    for (const device of devices) {
      // d0 and d1 come online late, and d2 dies in the middle of its upgrade.
      if (/^d[01]$/.test(device.id) && below(20) === 0) device.isOnline = true;
      if (device.id === "d2" && device.running !== undefined) device.isOnline = false;
    }
    assertEquals(violations, []);
  };
  await world.run(10);
  await world.apply({ soakSeconds: SOAK_S, ...(maxInFlight === undefined ? {} : { maxInFlight }) });
  for (let second = 0; second < 70; second++) {
    await step();
    for (const [index, { bus, stop }] of operators.entries()) {
      if (bus.isDead) operators[index] = await stop().then(start);
    }
  }

  // Whatever they left behind, a healthy operator brings the release to its end or to a hold.
  for (const { stop } of operators) await stop();
  await world.operator();
  const isEverywhere = () => devices.every(({ executed, isOnline }) => !isOnline || executed.length === 1);
  // Chance may fill most of a wave with devices that fail or die for reasons of their own. That holds even a good release.
  const isWaveUnlucky = () => {
    const reached = devices.filter(({ executed }) => executed.length > 0);
    const unlucky = reached.filter((device) =>
      device !== victim && (device.failure === "environment" || !device.isOnline)
    );
    return 2 * unlucky.length > reached.length;
  };
  const holds = new Set<string>();
  for (let second = 0; !isEverywhere(); second++) {
    await step();
    const { status } = await world.release();
    assert(second < 400, `stuck: ${JSON.stringify(status)}`);
    if (status?.rollout?.hold === undefined) continue;
    const { reason } = status.rollout.hold;
    if (reason !== "WaveFailed" || !isWaveUnlucky()) holds.add(reason);
    isGuarded = false;
    await world.proceed();
  }
  const canaryHold = { fails: "CanaryFailed", restarts: "CanaryRestarted", dies: "CanarySilent" }[fate ?? "fails"];
  const expected = { "good": [], "bad canary": [canaryHold], "bad elsewhere": ["BrakeApplied"] };
  if (story !== "partly bad") assertEquals([...holds], expected[story]);
}

for (let seed = 0; seed < SEEDS; seed++) {
  const story = STORIES[seed % STORIES.length] ?? "good";
  Deno.test(`the gate, the brake and maxInFlight survive faulty operators (seed ${seed}, ${story})`, () =>
    runModel(seed, story));
}
