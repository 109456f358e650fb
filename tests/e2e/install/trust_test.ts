import { assertEquals, assertFalse, assertStringIncludes } from "@std/assert";
import { join } from "node:path";
import { assembleInstaller } from "../../../build/installer.ts";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { installed, LIBRARY } from "./installed_device.ts";
import { tryProgram } from "../../../testing/run_program.ts";

/** Who ran which program. */
async function runs(world: InstallSandbox): Promise<ReadonlySet<string>> {
  return new Set((await Deno.readTextFile(world.path("state", "runs"))).trim().split("\n"));
}

Deno.test("install.sh never runs an agent as root, whether its own or one from an upgrade", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world, "--form=script", "--deno", Deno.execPath());
    await world.live(["--from", release, "--form=script", "--deno", Deno.execPath()]);
    await world.live(["--from", release, "--switch-agent"]);
    await world.live(["--from", release, "--uninstall"]);
    assertEquals(await runs(world), new Set(["fleet-updater by root", "fleet-agent by fleet-agent"]));
  }));

Deno.test("install.sh runs no agent for an image, which has no user to run it", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const args = [...firstInstall(world, release), "--root", world.root];
    assertEquals((await world.run(args)).code, 0);
    assertEquals(await runs(world), new Set(["fleet-updater by root"]));
  }));

Deno.test("install.sh keeps an agent's control sequences from root's terminal", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const order = "\x1b]0;owned\x07\x9b2J\u009b2J";
    await world.tell("self-test", `{"name":"config","result":"failed","reason":"${order}"}`);
    const failed = await world.live(["--from", release, "--switch-agent"]);
    assertStringIncludes(failed.err, "1.1.0 failed its self-test: config: ?]0;owned?");
    await Deno.remove(world.path("state", "self-test"));
    await world.tell("exits-fleet-agent.service", "1");
    await world.tell("exits-fleet-agent.service.status", order);
    const ended = await world.live(["--from", release, "--switch-agent"]);
    assertStringIncludes(ended.err, "fleet-agent is not READY: ?]0;owned?");
    await Deno.writeTextFile(
      join(release, "bin/x86_64/fleet-agent"),
      `#!/bin/sh\nprintf '${order.replaceAll("\x1b", "\\033")}'\n`,
    );
    await world.sign(release);
    await Deno.remove(world.device(`${LIBRARY}/fleet-agent-v1.1.0`));
    const tried = await world.live(["--from", release, "--switch-agent"]);
    assertStringIncludes(tried.err, 'cannot use fleet-agent 1.1.0: --version printed "?]0;owned?');
    for (const { err, out } of [failed, ended, tried]) assertFalse(/[^\n -~]/.test(err + out), err + out);
  }));

for (const shell of ["dash", "bash"]) {
  Deno.test(`install.sh ignores a release in the current folder when it is piped (${shell})`, () =>
    InstallSandbox.use(async (world) => {
      const release = await world.release("1.0.0");
      const text = await assembleInstaller();
      await Deno.writeTextFile(join(release, "install.sh"), text);
      // What somebody may have left there for whoever stands in it.
      await Deno.writeTextFile(join(release, shell), text);
      const options = ["--root", world.root, ...firstInstall(world, release).slice(2)];
      const run = async (args: readonly string[], stdin = "") => {
        const { code, err } = await tryProgram(shell, args, { cwd: release, stdin, env: { FAKE_STATE: world.state } });
        return [code, err];
      };
      const refused = [64, "install.sh: --from is required when install.sh is piped; see install.sh --help\n"];
      const before = await world.tree();
      assertEquals(await run(["-s", "--", ...options], text), refused);
      assertEquals(await run(["-c", text, shell, ...options]), refused);
      assertEquals(await world.tree(), before);
      assertEquals(await run(["install.sh", ...options]), [0, ""]);
    }));
}

Deno.test("install.sh treats a bracketed address as an address, not as a glob", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const folder = world.path("folder");
    await world.write(join(folder, "nats:", "1:4222"), "");
    const launcher = world.path("fakes", "from-folder");
    await Deno.writeTextFile(launcher, `#!/bin/sh\ncd '${folder}' && exec sh "$@"\n`, { mode: 0o755 });
    const args = ["--from", release, "--device-id=a", "--nats-server", "nats://[::1]:4222"];
    assertEquals((await world.live(args, { shell: launcher })).code, 0);
    const config = JSON.parse(await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json")));
    assertEquals(config.nats.servers, ["nats://[::1]:4222"]);
  }));
