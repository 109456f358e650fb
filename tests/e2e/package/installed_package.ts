/**
 * Uses an installed package as a new user does.
 *
 * @module
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { missingProgram } from "../../../testing/find_program.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import config from "../../../deno.json" with { type: "json" };
import { startChild } from "../../../testing/child_process.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import { FleetOperator } from "../../../testing/operator/fleet_operator.ts";
import { FleetctlProgram } from "../../../testing/fleetctl/fleetctl_program.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { savePrograms } from "../demo/library_page.ts";
import type { Workspace } from "./workspace.ts";

const WAIT_MS = 120_000;
export const DENO = Deno.execPath();
export const NODES = ["node22", "node24"];
const COMMANDS = ["fleetctl", "fleet-operator"];
export const VERSION_LINE = `fleetctl ${config.version} (script)`;
export const NATS_FOR_DENO = [config.imports["@nats-io/kv"], config.imports["@nats-io/transport-node"]];
export const NATS_FOR_NPM = NATS_FOR_DENO.map((name) => name.replace("npm:", ""));

type Test = (t: Deno.TestContext) => Promise<void>;

export function unless(reason: string | null, name: string, fn: Test) {
  return { name: reason === null ? name : `${name} (skipped: ${reason})`, ignore: reason !== null, fn };
}

export const missingNode = (node: string) => missingProgram(node) && `no ${node} here, see ./dev setup --all`;

/** Runs a command until it has printed `text`, then interrupts it. */
export async function interruptAfter(space: Workspace, cwd: string, command: string[], text: RegExp, waitMs = WAIT_MS) {
  const logFile = join(space.folder({ log: "" }), "log");
  const child = startChild({ command: ["env", "-C", cwd, ...command], logFile, env: space.env });
  try {
    await child.printed(text, waitMs);
    await child.requireRunning();
  } finally {
    child.kill("SIGINT");
    await child.ended;
  }
  return { code: child.code, output: await child.log() };
}

async function runExamples(space: Workspace, project: string, runtime: string[], fleet: Fleet): Promise<void> {
  const run = (...args: string[]) => space.run(project, ...runtime, ...args);
  const login = ["NATS_USER=operator", `NATS_PASSWORD=${fleet.operatorPassword}`];
  const twoHeartbeats = /(device-1 runs 1\.0\.0, heartbeat \d+\n){2}/;
  await interruptAfter(space, project, [...login, ...runtime, "heartbeats.js", fleet.server.url], twoHeartbeats);

  await savePrograms(project);
  const root = join(fleet.directory, "d1");
  assertStringIncludes(await run("health.mjs", root), "healthy");
  assertStringIncludes(await run("upgrades.mjs", root), "last agent upgrade: none");
  assertStringIncludes(await run("validate.mjs"), "did you mean matchLabels?");

  assertEquals([await run("journal.js", "runs"), await run("journal.js", "runs")], ["run 1", "run 2"]);
  const digest = sha256Hex(await Deno.readFile(join(project, "runs")));
  assertStringIncludes(await run("verify_artifact.js", "runs", digest), "runs is intact");

  await Deno.truncate(join(project, "runs"), 20);
  await assertRejects(() => run("journal.js", "runs"), Error, "Cannot trust the journal");
  await assertRejects(() => run("verify_artifact.js", "runs", digest), Error, `not ${digest}`);
  await Deno.remove(join(project, "runs"));
}

async function checkDashboard(fleetctl: FleetctlProgram): Promise<void> {
  await using dashboard = await fleetctl.dashboard();
  const login = await fetch(dashboard.url, { redirect: "manual" });
  await login.body?.cancel();
  const headers = { cookie: login.headers.get("set-cookie")?.split(";")[0] ?? "" };
  const get = async (path: string) => await (await fetch(new URL(path, dashboard.url), { headers })).text();
  await waitUntil("the dashboard's device", async () => (await get("/devices")).includes("device-1"), WAIT_MS, 200);
  assertEquals(await get("/live.js"), await Deno.readTextFile(join(REPOSITORY_ROOT, "dashboard/browser/live.js")));
}

/** Runs the commands in `bin` against one device, and the examples in `project`. */
export async function useInstalled(t: Deno.TestContext, space: Workspace, project: string, bin: string, nodes = NODES) {
  assertEquals(await space.run(project, join(bin, "fleetctl"), "--version"), VERSION_LINE);
  await using fleet = await Fleet.start({ deviceIds: ["device-1"], makesBuckets: false });
  const login = { directory: project, servers: [fleet.server.url], user: "operator", password: fleet.operatorPassword };
  await using operator = await FleetOperator.create({ ...login, fleetSize: 1, program: join(bin, "fleet-operator") });
  operator.start();
  const fleetctl = await FleetctlProgram.create({ ...login, program: join(bin, "fleetctl") });
  const isOnline = async () => /device-1 +Online/.test((await fleetctl.run(["get", "devices"], { cwd: project })).out);
  await waitUntil("the device to be online", isOnline, WAIT_MS, 1_000);
  await checkDashboard(fleetctl);

  cpSync(join(REPOSITORY_ROOT, "examples"), project, { recursive: true });
  await t.step("the examples run on Deno", () => runExamples(space, project, [DENO, "run", "-A"], fleet));
  for (const node of nodes) {
    await t.step(
      unless(missingNode(node), `the examples run on ${node}`, () => runExamples(space, project, [node], fleet)),
    );
  }
}

/** Returns the folder of the commands. */
export async function installByDeno(space: Workspace, cwd: string, folder: string): Promise<string> {
  const root = space.folder();
  for (const name of COMMANDS) {
    await space.run(
      cwd,
      DENO,
      "install",
      "-gA",
      "--unstable-net",
      "--root",
      root,
      `${folder}/dist/package/bin/${name}.js`,
    );
  }
  return join(root, "bin");
}

export async function missingRegistry(space: Workspace): Promise<string | null> {
  if (Deno.env.get("DEV_NO_NETWORK") === "1") return "DEV_NO_NETWORK=1 forbids using the npm registry";
  // CI must not pass by skipping these tests.
  if (Deno.env.has("CI")) return null;
  const ask = ["npm", "view", "--fetch-retries=0", "--fetch-timeout=15000", "@nats-io/kv", "version"];
  return await space.run(space.root, ...ask).then(() => null, () => "no npm registry answers");
}

export const missingCheckout = existsSync(join(REPOSITORY_ROOT, ".git")) ? null : "this is not a Git checkout";
