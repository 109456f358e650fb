/** The package as a new user gets it: installed in empty folders in each way that docs/reference/library.md shows. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { missingProgram } from "../../../testing/find_program.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { sha256Hex } from "../../../contracts/digest.ts";
import config from "../../../deno.json" with { type: "json" };
import { startChild } from "../../../testing/child_process.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import { FleetOperator } from "../../../testing/fleet/fleet_operator.ts";
import { FleetctlProgram } from "../../../testing/fleetctl/fleetctl_program.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { Workspace } from "./workspace.ts";

const WAIT_MS = 120_000;
const DENO = Deno.execPath();
const NODES = ["node22", "node24"];
const COMMANDS = ["fleetctl", "fleet-operator"];
const VERSION_LINE = `fleetctl ${config.version} (script)`;
const NATS_FOR_DENO = [config.imports["@nats-io/kv"], config.imports["@nats-io/transport-node"]];
const NATS_FOR_NPM = NATS_FOR_DENO.map((name) => name.replace("npm:", ""));

const TYPED_PROGRAM = `import { heartbeat, type TaskSchedule, type TickRecord } from "${config.name}/contracts";
// @ts-expect-error: it is private
import type { MINUTE_MS } from "${config.name}/contracts";
export type Fields = [TaskSchedule["spec"]["schedule"], TickRecord["dueAt"]];
// @ts-expect-error: it is a number
export const sequence: string = heartbeat({}, "").sequence;
`;

type Test = (t: Deno.TestContext) => Promise<void>;

function unless(reason: string | null, name: string, fn: Test) {
  return { name: reason === null ? name : `${name} (skipped: ${reason})`, ignore: reason !== null, fn };
}

const missingNode = (node: string) => missingProgram(node) && `no ${node} here, see ./dev setup --all`;

/** Runs a command until it has printed `text`, then interrupts it. */
async function interruptAfter(space: Workspace, cwd: string, command: string[], text: RegExp) {
  const logFile = join(space.folder({ log: "" }), "log");
  const child = startChild({ command: ["env", "-C", cwd, ...command], logFile, env: space.env });
  const output = () => Deno.readTextFileSync(logFile);
  try {
    await waitUntil(`the output ${text}`, () => child.hasEnded || text.test(output()), WAIT_MS, 100);
    assertEquals(child.hasEnded, false, output());
  } finally {
    child.kill("SIGINT");
    await child.ended;
  }
  return { code: (await child.ended).code, output: output() };
}

async function runExamples(space: Workspace, project: string, runtime: string[], fleet: Fleet): Promise<void> {
  const run = (...args: string[]) => space.run(project, ...runtime, ...args);
  const login = ["NATS_USER=operator", `NATS_PASSWORD=${fleet.operatorPassword}`];
  const twoHeartbeats = /(device-1 runs 1\.0\.0, heartbeat \d+\n){2}/;
  await interruptAfter(space, project, [...login, ...runtime, "heartbeats.js", fleet.server.url], twoHeartbeats);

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
async function useInstalled(t: Deno.TestContext, space: Workspace, project: string, bin: string, nodes = NODES) {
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
async function installByDeno(space: Workspace, cwd: string, folder: string): Promise<string> {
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

/** Returns a project with the package in its `node_modules`, and no dependency. */
async function unpack(space: Workspace): Promise<string> {
  const project = space.folder({ "package.json": '{"type":"module"}' });
  const home = join(project, "node_modules", config.name);
  await Deno.mkdir(home, { recursive: true });
  await space.run(home, "tar", "-xzf", space.tarball, "--strip-components=1");
  return project;
}

async function checkTarball(t: Deno.TestContext, space: Workspace): Promise<void> {
  await t.step("it holds the license notices, and no sources, tests or build tools", async () => {
    const wanted =
      /^package\/(LICENSE|README\.md|package\.json|dist\/package\/(mod|(bin|demo|contracts|lib)\/.+)\.(js|d\.ts))$/;
    const paths = (await space.run(space.root, "tar", "-tzf", space.tarball)).split("\n");
    assertEquals(paths.filter((path) => !wanted.test(path) || path.includes("_test")), [
      "package/dist/package/THIRD-PARTY-NOTICES.txt",
    ]);
  });

  for (const node of NODES) {
    await t.step(
      unless(missingNode(node), `the library works on ${node}, or fails before it touches a file`, async () => {
        const project = await unpack(space);
        await Deno.copyFile(new URL("on_node.js", import.meta.url), join(project, "main.js"));
        assertStringIncludes(await space.run(project, "sh", "-c", `${node} main.js 2>&1 || true`), '"logged on Node"');
      }),
    );
  }

  const project = await unpack(space);
  const fleetctl = join(project, "node_modules", config.name, "dist/package/bin/fleetctl.js");
  await t.step("its types have their fields", async () => {
    await Deno.writeTextFile(join(project, "typed.ts"), TYPED_PROGRAM);
    await space.run(project, DENO, "check", "--all", "typed.ts");
  });

  await t.step("fleetctl demo upgrades its devices, and cleans up after Ctrl-C", async () => {
    const { code, output } = await interruptAfter(space, project, [fleetctl, "demo", "--plain"], /^2\. /m);
    assertStringIncludes(output, "Stopped by SIGINT; everything is cleaned up");
    assertEquals(code, 130);
  });

  const installed = existsSync("/usr/sbin/nats-server") ? "this machine has one" : null;
  await t.step(unless(installed, "fleetctl demo says how to get a nats-server", async () => {
    const bare = ["env", "PATH=", "HARMONY_NATS_SERVER=", `FLEET_DENO=${DENO}`];
    await assertRejects(() => space.run(project, ...bare, fleetctl, "demo"), Error, "apt install nats-server");
  }));
}

async function checkInstalls(t: Deno.TestContext, space: Workspace): Promise<void> {
  await t.step("by npm from the tarball: in a project, globally and with npx", async (t) => {
    const project = space.folder({ "package.json": '{"type":"module"}' });
    const prefix = space.folder();
    await space.run(project, "npm", "install", "--omit=optional", space.tarball, ...NATS_FOR_NPM);
    await space.run(prefix, "npm", "install", "-g", "--prefix", prefix, space.tarball);
    await useInstalled(t, space, project, join(prefix, "bin"));
    assertEquals(await space.run(prefix, "env", "PATH=/usr/bin:/bin", "bin/fleetctl", "--version"), VERSION_LINE);
    assertEquals(
      await space.run(space.folder(), "npx", "-y", "-p", space.tarball, "fleetctl", "--version"),
      VERSION_LINE,
    );
  });

  await t.step("by npm from a Git URL", async (t) => {
    const project = space.folder({ "package.json": '{"type":"module"}' });
    await space.run(project, "npm", "install", `git+file://${space.repository}`, ...NATS_FOR_NPM);
    await useInstalled(t, space, project, join(project, "node_modules", ".bin"));
  });

  await t.step("by deno from the tarball", async (t) => {
    const linked = { links: ["./package"], nodeModulesDir: "auto", imports: { [config.name]: `npm:${config.name}` } };
    const project = space.folder({ "deno.json": JSON.stringify(linked) });
    await space.run(project, "tar", "-xzf", space.tarball);
    await space.run(project, DENO, "add", ...NATS_FOR_DENO);
    const bin = await installByDeno(space, project, "package");
    await useInstalled(t, space, project, bin);
  });

  await t.step("by deno from a Git URL", async (t) => {
    const project = space.folder({ "deno.json": '{"links":["./clone"]}' });
    await space.run(project, "git", "clone", `file://${space.repository}`, "clone");
    await space.run(join(project, "clone"), DENO, "task", "package");
    await space.run(project, DENO, "add", ...NATS_FOR_DENO);
    const bin = await installByDeno(space, project, "clone");
    await useInstalled(t, space, project, bin, []);
  });

  await t.step("by deno from a registry that has the tarball", async () => {
    await using registry = space.serveTarball();
    const usual = await space.run(space.root, "npm", "config", "get", "registry");
    const npmrc = `registry=${usual}\n@nationtech:registry=http://127.0.0.1:${registry.addr.port}/\n`;
    const home = space.folder({ "deno.json": "{}", ".npmrc": npmrc });
    const run = (...command: string[]) => space.run(home, "env", `HOME=${home}`, ...command);
    await run(DENO, "add", `npm:${config.name}`);
    cpSync(join(REPOSITORY_ROOT, "examples"), home, { recursive: true });
    assertEquals(await run(DENO, "run", "-A", "journal.js", "runs"), "run 1");
    await run(DENO, "install", "-gA", "--root", home, "--name", "fleetctl", `npm:${config.name}/fleetctl`);
    assertEquals(await run("bin/fleetctl", "--version"), VERSION_LINE);
  });
}

async function missingRegistry(space: Workspace): Promise<string | null> {
  if (Deno.env.get("DEV_NO_NETWORK") === "1") return "DEV_NO_NETWORK=1 forbids using the npm registry";
  const ask = ["npm", "view", "--fetch-retries=0", "--fetch-timeout=15000", "@nats-io/kv", "version"];
  return await space.run(space.root, ...ask).then(() => null, () => "no npm registry answers");
}

const missingCheckout = existsSync(join(REPOSITORY_ROOT, ".git")) ? null : "this is not a Git checkout";

Deno.test(unless(missingProgram("npm", "git") ?? missingCheckout, "the package", async (t) => {
  using space = new Workspace();
  await space.pack();
  await checkTarball(t, space);
  await t.step(unless(await missingRegistry(space), "is installed", (t) => checkInstalls(t, space)));
}));
