/**
 * Measures the manual's table: how many devices each kind of bad change reaches before its rollout stops by itself. It
 * runs the real operator on simulated devices of one architecture, without canaries, and takes some minutes.
 *
 * The figures without a soak depend on timing. A container that crashes every 20 s stops at 100 devices only because the
 * first devices fail before the second wave has finished.
 *
 *     ./dev deno run -A tests/simulation/fleet/reach_table.ts [DEVICES [release|deployment [ROWS]]]
 *
 * @module
 */
import { BUILDS, type Flaw, type Kind, RESOURCES, specOf } from "./changes.ts";
import { TICK_S, World } from "./world.ts";

const SOAKS_S = [0, undefined];
const CHANGES: readonly (readonly [string, Flaw])[] = [
  ["cannot be downloaded", { symptom: "unavailable", afterS: 0 }],
  ["does not start", { symptom: "neverStarts", afterS: 0 }],
  ["crashes every 20 s", { symptom: "crashes", afterS: 20 }],
  ["silences the device after 20 s", { symptom: "silences", afterS: 20 }],
  ["silences the device after 90 s", { symptom: "silences", afterS: 90 }],
];
/** A rollout has stopped once it has been held for this long without a further start. */
const STOPPED_AFTER_S = 60;

async function runUntil(world: World, isOver: () => boolean | Promise<boolean>): Promise<void> {
  for (let seconds = 0; !await isOver(); seconds += TICK_S) {
    if (seconds > 3_600) throw new Error(`A rollout has neither stopped nor finished:\n${world.diary.join("\n")}`);
    await world.tick();
  }
}

async function newFleet(devices: number): Promise<World> {
  const world = new World(devices);
  for (let index = 0; index < devices; index++) {
    await world.add(`d${index}`, { build: BUILDS[0], installS: 30 + index * 7 % 31 });
  }
  for (let seconds = 0; seconds < 30; seconds += TICK_S) await world.tick();
  await world.startOperator();
  await world.setSecret("--group edge", "first");
  return world;
}

/** Brings every device to content 0, which is good. */
async function heal(world: World, kind: Kind): Promise<void> {
  await world.command("apply -f -", await world.edited(kind, { ...specOf(kind, 0), soakSeconds: 0 }));
  const wait = `wait ${kind} ${RESOURCES[kind].name} --for condition=Ready --timeout 0`;
  await runUntil(world, async () => {
    for (const machine of world.machines.values()) {
      if (machine.isSilenced && !machine.isRebooting && !machine.isBusyWith(kind)) machine.reboot();
    }
    return (await world.fleetctl(wait)).code === 0;
  });
}

async function reach(world: World, kind: Kind, flaw: Flaw, soakSeconds: number | undefined): Promise<number> {
  const bad = world.flaws.size + 1;
  const reached = new Set<string>();
  let quietS = 0;
  world.flaws.set(bad, flaw);
  world.onStart = ({ content, machine }) => {
    if (content === bad) reached.add(machine.id);
    quietS = 0;
  };
  await world.command("apply -f -", await world.edited(kind, { ...specOf(kind, bad), soakSeconds }));
  await runUntil(world, async () => {
    quietS = (await world.resource(kind))?.status?.rollout?.hold === undefined ? 0 : quietS + TICK_S;
    return reached.size === world.machines.size || quietS >= STOPPED_AFTER_S;
  });
  return reached.size;
}

function print(line: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
}

const [devices = "10000", only, rows] = Deno.args;
for (const kind of (["release", "deployment"] as const).filter((kind) => kind === (only ?? kind))) {
  print(`\n| A ${kind} that | ${SOAKS_S.map((soakS) => `soakSeconds: ${soakS ?? "default"}`).join(" | ")} |`);
  let world: World | undefined;
  for (const [title, flaw] of CHANGES.filter((_, index) => rows?.includes(String(index + 1)) ?? true)) {
    const counts = [];
    // Longest soak first: a fleet can be used again, unless the change has reached all of it.
    for (const soakS of SOAKS_S.toReversed()) {
      await heal(world ??= await newFleet(Number(devices)), kind);
      counts.unshift(await reach(world, kind, flaw, soakS));
      if (counts[0] === world.machines.size) world = void await world.stopOperators();
    }
    print(`| ${title} | ${counts.map((count) => count.toLocaleString("en")).join(" | ")} |`);
  }
  await world?.stopOperators();
}
