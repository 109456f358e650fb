/** The package as a new user gets it: installed in empty folders in each way that docs/reference/library.md shows. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { cpSync, existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { MANUAL } from "../../../build/release_folder.ts";
import { missingProgram } from "../../../testing/find_program.ts";
import { DEMO_WAIT_MS } from "../demo/demo_process.ts";
import {
  DENO,
  installByDeno,
  interruptAfter,
  missingCheckout,
  missingNode,
  missingRegistry,
  NATS_FOR_DENO,
  NATS_FOR_NPM,
  NODES,
  unless,
  useInstalled,
  VERSION_LINE,
} from "./installed_package.ts";
import { Workspace } from "./workspace.ts";
import config from "../../../deno.json" with { type: "json" };

const TYPED_PROGRAM = `import { heartbeat, type TaskSchedule, type TaskRun } from "${config.name}/contracts";
// @ts-expect-error: it is private
import type { MINUTE_MS } from "${config.name}/contracts";
import { validateManifest } from "${config.name}/essentials";
const result = validateManifest({});
// @ts-expect-error: only a release has a version
export const version = result.ok && result.resource.kind === "Device" && result.resource.spec.version;
export type Fields = [TaskSchedule["spec"]["schedule"], TaskRun["spec"]["rebootV1"]];
// @ts-expect-error: it is a number
export const sequence: string = heartbeat({}, "").sequence;
`;

/** Returns a project with the package in its `node_modules`, and no dependency. */
async function unpack(space: Workspace): Promise<string> {
  const project = space.folder({ "package.json": '{"type":"module"}' });
  const home = join(project, "node_modules", config.name);
  await Deno.mkdir(home, { recursive: true });
  await space.run(home, "tar", "-xzf", space.tarball, "--strip-components=1");
  return project;
}

async function checkTarball(t: Deno.TestContext, space: Workspace): Promise<void> {
  await t.step(
    "the package holds the manual and the license notices, and no sources, tests or build tools",
    async () => {
      const built = /^dist\/package\/(mod|(bin|demo|contracts|lib)\/.+)(?<!_test)\.(js|d\.ts)$/;
      const paths = (await space.run(space.root, "tar", "-tzf", space.tarball)).replaceAll(/^package\//gm, "").split(
        "\n",
      );
      const manual = (await space.run(space.repository, "git", "ls-files", ...MANUAL)).split("\n");
      assertEquals(
        paths.filter((path) => !built.test(path)).sort(),
        [...manual, "dist/package/THIRD-PARTY-NOTICES.txt", "package.json"].sort(),
      );
    },
  );

  for (const node of NODES) {
    await t.step(
      unless(missingNode(node), `the library works on ${node}, or fails before it touches a file`, async () => {
        const project = await unpack(space);
        await Deno.copyFile(new URL("on_node.js", import.meta.url), join(project, "main.js"));
        assertStringIncludes(await space.run(project, "sh", "-c", `${node} main.js 2>&1 || true`), "passed on Node");
      }),
    );
  }

  const project = await unpack(space);
  const fleetctl = join(project, "node_modules", config.name, "dist/package/bin/fleetctl.js");
  await t.step("the package's types have their fields", async () => {
    await Deno.writeTextFile(join(project, "typed.ts"), TYPED_PROGRAM);
    // The types need only `AbortSignal` of a runtime. Deno's or Node's declarations would take most of the time.
    await Deno.writeTextFile(join(project, "deno.json"), '{"compilerOptions":{"lib":["esnext","dom"],"types":[]}}');
    await space.run(project, DENO, "check", "--all", "typed.ts");
  });

  await t.step("a program can import the package's JSON Schemas", async () => {
    const program = `import schema from "${config.name}/schemas/task.schema.json" with { type: "json" };`;
    await Deno.writeTextFile(join(project, "schema.js"), `${program} console.log(schema.title);`);
    assertEquals(await space.run(project, DENO, "run", "schema.js"), "TaskRun");
  });

  await t.step("fleetctl demo upgrades its devices, and cleans up after Ctrl-C", async () => {
    const demo = [fleetctl, "demo", "--plain"];
    const { code, output } = await interruptAfter(space, project, demo, /^2\. /m, DEMO_WAIT_MS);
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
  await t.step("npm installs the tarball in a project, globally and with npx", async (t) => {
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

  await t.step("deno installs the package from the tarball", async (t) => {
    const linked = { links: ["./package"], nodeModulesDir: "auto", imports: { [config.name]: `npm:${config.name}` } };
    const project = space.folder({ "deno.json": JSON.stringify(linked) });
    await space.run(project, "tar", "-xzf", space.tarball);
    await space.run(project, DENO, "add", ...NATS_FOR_DENO);
    const bin = await installByDeno(space, project, "package");
    await useInstalled(t, space, project, bin);
  });

  await t.step("npm installs the same files from a Git URL", async () => {
    const project = space.folder({ "package.json": '{"type":"module"}' });
    await space.run(project, "npm", "install", "--omit=optional", `git+file://${space.repository}`, ...NATS_FOR_NPM);
    // The first step has used these very files, installed by npm too.
    await space.run(
      project,
      "diff",
      "-rq",
      join("node_modules", config.name),
      join(await unpack(space), "node_modules", config.name),
    );
    assertEquals(await space.run(project, "node_modules/.bin/fleetctl", "--version"), VERSION_LINE);
    assertStringIncludes(await space.run(project, "node_modules/.bin/fleet-operator", "--version"), config.version);
  });

  await t.step("deno installs the package from a Git URL", async (t) => {
    const project = dirname(space.clone);
    await Deno.writeTextFile(join(project, "deno.json"), '{"links":["./clone"]}');
    await space.run(project, DENO, "add", ...NATS_FOR_DENO);
    const bin = await installByDeno(space, project, "clone");
    await useInstalled(t, space, project, bin, []);
  });

  await t.step("deno installs the package from a registry", async () => {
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

Deno.test(unless(missingProgram("npm", "git") ?? missingCheckout, "the package", async (t) => {
  using space = new Workspace();
  const offline = await missingRegistry(space);
  await space.pack(offline === null);
  await checkTarball(t, space);
  await t.step(unless(offline, "is installed", (t) => checkInstalls(t, space)));
}));
