import { assert, assertEquals, assertFalse, assertMatch, assertStringIncludes } from "@std/assert";
import { join } from "node:path";
import { InstallSandbox } from "./install_sandbox.ts";
import { actions, AGENT_LINK, installed, LIBRARY, link, UPDATER_LINK } from "./installed_device.ts";

/** Both services run, the programs of a version. */
async function assertRuns(world: InstallSandbox, agent: string, updater: string): Promise<void> {
  assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v${agent}`);
  assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v${updater}`);
  assertEquals([await world.unitState("fleet-agent"), await world.unitState("fleet-updater")], ["active", "active"]);
  for (const [unit, version] of [["fleet-agent", agent], ["fleet-updater", updater]]) {
    assertEquals(await Deno.readTextFile(world.path("state", `${unit}.service.program`)), `${unit}-v${version}`);
  }
  assertFalse(Object.keys(await world.tree(world.device(LIBRARY))).some((name) => name.endsWith(".previous")));
}

/** A deno for a release, of which some programs of the device get no further than its first line. */
async function addDeno(world: InstallSandbox, release: string, name: string, refuses = "none"): Promise<void> {
  const text =
    `#!/bin/sh\n# ${name}\ncase \${PROGRAM:-} in *${refuses}) echo "bad flag" >&2; exit 1 ;; esac\necho deno 2.9.9\n`;
  await world.write(join(release, "runtime/x86_64/deno"), text, 0o755);
  await world.sign(release);
}

const deno = (world: InstallSandbox) => Deno.readTextFile(world.device(`${LIBRARY}/deno`));

Deno.test("install.sh restores the previous updater if the new one does not start, and blames no journal", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("fail-fleet-updater-v1.1.0", "");
    // A journal of another schema: the new one cannot read it, the device's own can.
    await world.tell("on-stop-fleet-updater.service", `echo 78 >"$FAKE_STATE/idle-code"\n`);
    const { code, err } = await world.live(["--from", release]);
    assertEquals(code, 1);
    assertMatch(err, /fleet-updater 1\.1\.0 failed to start; .*\n.*restored the previous fleet-updater\n$/);
    await assertRuns(world, "1.0.0", "1.0.0");
    for (const name of ["idle-code", "on-stop-fleet-updater.service"]) await Deno.remove(world.path("state", name));
    await world.tell("fail-fleet-updater-v1.0.0", "");
    assertMatch((await world.live(["--from", release])).err, /the previous fleet-updater also failed to start/);
    for (const version of ["1.0.0", "1.1.0"]) await Deno.remove(world.path("state", `fail-fleet-updater-v${version}`));
    assertEquals((await world.live(["--from", release])).code, 0);
    await assertRuns(world, "1.0.0", "1.1.0");
  }));

Deno.test("install.sh reverts an agent that does not become READY, whatever it waits for", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    for (const exitCode of ["1", "75"]) {
      await world.tell("exits-fleet-agent-v1.1.0", exitCode);
      const { code, err } = await world.live(["--from", release, "--switch-agent"]);
      assertEquals(code, 1);
      assertStringIncludes(err, "the agent was switched back to 1.0.0");
      await assertRuns(world, "1.0.0", "1.1.0");
      assertFalse((await actions(world)).some((order) => order.includes("stop")));
    }
  }));

Deno.test("install.sh keeps the running agent when the new one fails its self-test", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("self-test", '{"name":"nats","result":"failed","reason":"no answer"}');
    const { code, err } = await world.live(["--from", release, "--switch-agent"]);
    assertEquals(code, 1);
    assertEquals(err, "install.sh: the agent stays at 1.0.0: 1.1.0 failed its self-test: nats: no answer\n");
    await assertRuns(world, "1.0.0", "1.1.0");
    assertFalse((await actions(world)).some((order) => order.includes("fleet-agent")));
    const [tried] = (await world.orders()).filter((order) => order.startsWith("systemd-run"));
    assertStringIncludes(tried ?? "", "--uid=fleet-agent");
  }));

Deno.test("install.sh restores the previous version when it is interrupted", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    for (const [signal, code] of [["INT", 130], ["TERM", 143]] as const) {
      for (const [unit, updater] of [["fleet-updater", "1.0.0"], ["fleet-agent", "1.1.0"]] as const) {
        // Once: the way back is a restart, too.
        const hook = `on-stop-${unit}.service`;
        await world.tell(hook, `rm "$FAKE_STATE/${hook}"\nkill -${signal} 0\n`);
        const run = await world.live(["--from", release, "--switch-agent"]);
        assertEquals(run.code, code, `${signal}, ${unit}: ${run.err}`);
        await assertRuns(world, "1.0.0", updater);
      }
      assertEquals((await world.live(["--from", world.path("release-1.0.0")])).code, 0);
    }
  }));

Deno.test("install.sh continues when its terminal or output pipe is closed", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("on-stop-fleet-updater.service", "kill -HUP 0\n");
    assertEquals((await world.live(["--from", release, "--switch-agent"])).code, 0);
    await assertRuns(world, "1.1.0", "1.1.0");
    await Deno.remove(world.path("state", "on-stop-fleet-updater.service"));
    const shell = world.path("fakes", "impatient");
    await Deno.writeTextFile(shell, '#!/bin/sh\nsh "$@" 2>&1 | head -n 1\n', { mode: 0o755 });
    const { out } = await world.live(["--from", world.path("release-1.0.0"), "--switch-agent"], { shell });
    assertMatch(out, /^Release 1\.0\.0 from .*\n$/);
    await assertRuns(world, "1.0.0", "1.0.0");
  }));

Deno.test("install.sh keeps the old deno if the remaining agent does not run on the new one", () =>
  InstallSandbox.use(async (world) => {
    await addDeno(world, await world.release("1.0.0"), "old");
    const release = await installed(world, "--form=script");
    await addDeno(world, release, "new", "fleet-agent-v1.0.0");
    const { code, err } = await world.live(["--from", release, "--form=script"]);
    assertEquals([code, err], [1, "install.sh: cannot run fleet-agent 1.0.0 on this machine: bad flag\n"]);
    assertMatch(await deno(world), /# old/);
    assertEquals(await actions(world), []);
    await addDeno(world, release, "new");
    assertEquals((await world.live(["--from", release, "--form=script"])).code, 0);
    assertMatch(await deno(world), /# new/);
    await assertRuns(world, "1.0.0", "1.1.0");
  }));

Deno.test("install.sh restores the previous deno if the agent does not become READY on the new one", () =>
  InstallSandbox.use(async (world) => {
    await addDeno(world, await world.release("1.0.0"), "old");
    const release = await installed(world, "--form=script");
    await addDeno(world, release, "new");
    const exits = `"$FAKE_STATE/exits-fleet-agent.service"`;
    const isNew = `grep -q '# new' "$FAKE_ROOT${LIBRARY}/deno"`;
    await world.tell("on-stop-fleet-agent.service", `if ${isNew}; then echo 1 >${exits}; else rm ${exits}; fi\n`);
    const { code, err } = await world.live(["--from", release, "--form=script"]);
    assertEquals(code, 1);
    assertStringIncludes(err, "the agent was switched back to 1.0.0");
    assertMatch(await deno(world), /# old/);
    await assertRuns(world, "1.0.0", "1.0.0");
  }));

Deno.test("install.sh enables the agent of a device that waits for repair", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const enabled = async () => {
      const wanted = Object.keys(await world.tree()).filter((path) => path.includes("multi-user.target.wants/"));
      return wanted.map((path) => path.split("/").at(-1));
    };
    for (const idleCode of ["3", "78"]) {
      await world.tell("idle-code", idleCode);
      assertEquals((await world.live(["--uninstall"])).code, 0);
      assertEquals(await enabled(), []);
      // With a corrupt journal the updater does not start either.
      if (idleCode === "78") await world.tell("fail-fleet-updater.service", "");
      const { code, err } = await world.live(["--from", release]);
      if (idleCode === "78") assertMatch(err, /its journal is corrupt; run fleet-updater repair\n$/);
      assertEquals(code, idleCode === "78" ? 1 : 0, err);
      assertEquals(await enabled(), ["fleet-agent.service", "fleet-updater.service"]);
    }
  }));

Deno.test("install.sh --uninstall restarts the services that it stopped if it cannot continue", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    const before = await world.tree();
    await world.tell("hangs-fleet-agent.service", "");
    const hanging = await world.live(["--uninstall"]);
    assertEquals([hanging.code, hanging.err], [1, "install.sh: cannot stop fleet-agent; nothing was removed\n"]);
    await assertRuns(world, "1.0.0", "1.0.0");
    await world.tell("on-stop-fleet-updater.service", `echo 4 >"$FAKE_STATE/idle-code"\n`);
    assertEquals((await world.live(["--uninstall"])).code, 4);
    await assertRuns(world, "1.0.0", "1.0.0");
    assertEquals(await world.tree(), before);
    assert((await actions(world)).includes("systemctl start --no-block fleet-updater.service"));
  }));
