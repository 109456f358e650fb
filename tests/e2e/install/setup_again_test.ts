import { assert, assertEquals, assertFalse, assertMatch, assertStringIncludes } from "@std/assert";
import { existsSync } from "node:fs";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { actions, AGENT_LINK, installed, JOURNAL, LIBRARY, link, UPDATER_LINK } from "./installed_device.ts";

Deno.test("install.sh upgrades the updater in place and leaves the agent alone", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const { code, err, out } = await world.live(["--from", release]);
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(out, "The agent stays at 1.0.0");
    assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v1.1.0`);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
    assertFalse(Object.keys(await world.tree()).includes(`${LIBRARY}/fleet-agent-v1.1.0`));
    // One order: whoever dies between a stop and a start leaves a device without its updater.
    assertEquals(await actions(world), ["systemctl restart fleet-updater.service"]);
  }));

Deno.test("install.sh --switch-agent selects the release's agent", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    assertEquals((await world.live(["--from", release, "--switch-agent"])).code, 0);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.1.0`);
    assert((await actions(world)).includes("systemctl restart --no-block fleet-agent.service"));
  }));

Deno.test("install.sh selects an agent when the link is dangling", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await Deno.remove(world.device(`${LIBRARY}/fleet-agent-v1.0.0`));
    assertEquals((await world.live(["--from", release])).code, 0);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.1.0`);
  }));

Deno.test("install.sh restores and restarts the agent that it installed, if that file is damaged", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    const path = world.device(`${LIBRARY}/fleet-agent-v1.0.0`);
    const intact = await Deno.readTextFile(path);
    // This damage still lets the file print its version.
    await Deno.writeTextFile(path, `${intact}#`);
    const { code, err } = await world.live(["--from", world.path("release-1.0.0")]);
    assertEquals([code, await Deno.readTextFile(path)], [0, intact], err);
    assertStringIncludes(err, "fleet-agent-v1.0.0 is damaged");
    assertEquals(await actions(world), ["systemctl restart --no-block fleet-agent.service"]);
  }));

Deno.test("install.sh restarts only the agent when its configuration has changed", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    await Deno.writeTextFile(world.path("password"), "another secret");
    assertEquals((await world.live(firstInstall(world, world.path("release-1.0.0")))).code, 0);
    assertEquals(await actions(world), ["systemctl restart --no-block fleet-agent.service"]);
  }));

Deno.test("install.sh refuses while an upgrade is under way, and changes nothing", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("idle-code", "4");
    const before = await world.tree();
    for (const args of [["--from", release], ["--from", release, "--switch-agent"], ["--uninstall", "--purge"]]) {
      const { code, err } = await world.live(args);
      assertEquals(code, 4);
      assertEquals(
        err,
        "install.sh: refused: said by fleet-updater 1.0.0: code 4; run this again when the upgrade has finished\n",
      );
    }
    assertEquals(await world.tree(), before);
    assertEquals(await actions(world), []);
  }));

Deno.test("install.sh checks again for an upgrade before it replaces anything", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const refused = async (...args: string[]) => {
      await world.tell("idle-code", "0");
      await world.tell("idle-code-next", "4");
      const { code, err } = await world.live(["--from", release, ...args]);
      assertEquals(code, 4, err);
      assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
    };
    await refused("--switch-agent");
    assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v1.0.0`);
    assertEquals(await actions(world), []);
    await world.tell("idle-code", "0");
    assertEquals((await world.live(["--from", release])).code, 0);
    // With an updater that stays, too.
    await refused("--switch-agent");
    assertEquals(await actions(world), ["systemctl restart fleet-updater.service"]);
  }));

Deno.test("install.sh leaves the agent to an upgrade that the updater's restart interrupted", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("on-stop-fleet-updater.service", `echo 4 >"$FAKE_STATE/idle-code"\n`);
    const { code, err } = await world.live(["--from", release, "--switch-agent"]);
    assertEquals(code, 4, err);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
    assertEquals(await world.unitState("fleet-updater"), "active");
    await Deno.remove(world.path("state", "on-stop-fleet-updater.service"));
    await world.tell("idle-code", "0");
    assertEquals((await world.live(["--from", release, "--switch-agent"])).code, 0);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.1.0`);
  }));

Deno.test("install.sh stops when it cannot tell whether an upgrade is under way", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("idle-code", "75");
    const before = await world.tree();
    const { code, err } = await world.live(["--from", release]);
    assertEquals(code, 1);
    assertMatch(
      err,
      /^install\.sh: cannot determine whether an upgrade is in progress: said by fleet-updater 1\.1\.0: code 75\n$/,
    );
    assertEquals(await world.tree(), before);
  }));

Deno.test("install.sh replaces the updater of a quarantined device, and leaves its agent alone", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    for (const [code, word] of [["3", "quarantined"], ["78", "corrupt"]] as const) {
      await world.tell("idle-code", code);
      const run = await world.live(["--from", release, "--switch-agent"]);
      assertEquals([run.code, run.err], [0, ""]);
      assertStringIncludes(run.out, `Leaving the agent unchanged (${word}): said by fleet-updater `);
      assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
      assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v1.1.0`);
      assertFalse((await actions(world)).some((order) => order.includes("fleet-agent")));
    }
  }));

Deno.test("install.sh restarts an updater that died mid-upgrade, and replaces it only if that fails", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("idle-code", "4");
    await world.tell("fleet-updater.service.active", "activating");
    assertEquals((await world.live(["--from", release])).code, 4);
    assertEquals(await actions(world), ["systemctl start fleet-updater.service"]);
    await world.tell("fleet-updater.service.active", "activating");
    await world.tell("fail-fleet-updater-v1.0.0", "");
    const rehearsed = await world.live(["--from", release, "--dry-run"]);
    assertEquals(rehearsed.code, 4);
    assertStringIncludes(
      rehearsed.err,
      "fleet-updater is not running: run this again without --dry-run and --no-start\n",
    );
    const { code, err, out } = await world.live(["--from", release, "--switch-agent"]);
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(out, "Leaving the agent unchanged (interrupted): said by fleet-updater ");
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
    assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v1.1.0`);
    assertEquals(await world.unitState("fleet-updater"), "active");
  }));

Deno.test("install.sh does not revert an agent that a finishing upgrade has selected meanwhile", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const candidate = `${LIBRARY}/fleet-agent-v1.2.0`;
    await Deno.copyFile(world.device(`${LIBRARY}/fleet-agent-v1.0.0`), world.device(candidate));
    const select = (path: string) => `ln -sfn ${path} "$FAKE_ROOT${AGENT_LINK}"\n`;
    // What was interrupted while the candidate was started ends with the previous agent, as soon as there is an updater.
    await Deno.remove(world.device(AGENT_LINK));
    await Deno.symlink(candidate, world.device(AGENT_LINK));
    await world.tell("idle-code", "4");
    await world.tell("fleet-updater.service.active", "activating");
    await world.tell("fail-fleet-updater-v1.0.0", "");
    await world.tell(
      "on-stop-fleet-updater.service",
      `echo 0 >"$FAKE_STATE/idle-code"\n${select(`${LIBRARY}/fleet-agent-v1.0.0`)}`,
    );
    const { code, err, out } = await world.live(["--from", release]);
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(
      out,
      "Leaving the agent unchanged (upgraded): a different agent is now selected\n",
    );
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.0.0`);
  }));

Deno.test("install.sh says why the agent is not READY, and whether it keeps trying", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await world.release("1.0.0"));
    await world.tell("exits-fleet-agent.service.status", "step=nats: connecting to nats.example");
    for (
      const [agent, wanted, text] of [["75", 75, /the agent keeps retrying/], ["78", 1, /run this again/]] as const
    ) {
      await world.tell("exits-fleet-agent.service", agent);
      const { code, err } = await world.live(args);
      assertEquals(code, wanted);
      assertStringIncludes(err, `not READY: step=nats: connecting to nats.example (exit-code, exit code ${agent})`);
      assertMatch(err, text);
    }
    await Deno.remove(world.path("state", "exits-fleet-agent.service"));
    const { code, out } = await world.live(args);
    assertEquals(code, 0);
    assertStringIncludes(out, "+ fleet-agent 1.0.0 is READY\n");
  }));

Deno.test("install.sh --uninstall keeps configuration and data, --purge does not", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    const data = async () =>
      Object.keys(await world.tree()).filter((path) => /fleet/.test(path) && !/\.lock$/.test(path));
    assertEquals((await world.live(["--uninstall"])).code, 0);
    assertEquals((await world.live(["--uninstall"])).out.split("\n").slice(-2), ["Nothing to remove", ""]);
    assertEquals(await data(), [
      "/etc/harmony-fleet",
      "/etc/harmony-fleet/agent.json",
      "/etc/harmony-fleet/nats-password",
      "/etc/harmony-fleet/updater.json",
      "/etc/harmony-fleet/upgrade-trial",
      "/var/lib/harmony-fleet",
      "/var/lib/harmony-fleet/agent",
      "/var/lib/harmony-fleet/home",
      "/var/lib/harmony-fleet/updater",
      JOURNAL,
    ]);
    // What was kept is enough to come back.
    assertEquals((await world.live(["--from", world.path("release-1.1.0")])).code, 0);
    assertEquals((await world.live(["--uninstall", "--purge"])).code, 0);
    assertEquals(await data(), []);
    assert((await world.orders()).includes("userdel fleet-agent"));
  }));

Deno.test("install.sh --uninstall --purge has the agent's Podman empty its storage, and names what stays", async () => {
  const cases: [storage: string, failing: string[], warning: RegExp][] = [
    ["/data/full", [], /^$/],
    ["/data/full", ["podman-system", "run-rm"], /cannot remove the containers and volumes in \/data\/full:/],
    ["/data/emptied", ["podman-system", "run-rm"], /^$/],
    ["/var/lib/harmony-fleet/home/storage", ["podman-system"], /^$/],
    ["/data/full", ["podman-info", "podman-system"], /cannot run Podman as fleet-agent: if storage.conf/],
  ];
  for (const [storage, failing, warning] of cases) {
    await InstallSandbox.use(async (world) => {
      await world.addPodman();
      await world.tell("passwd-fleet-agent", "");
      await world.write(world.device("/etc/subuid"), "fleet-agent:100000:65536\n");
      for (const folder of ["/data/full", "/var/lib/harmony-fleet/home/storage"]) {
        await world.write(world.device(`${folder}/volumes/db`), "rows");
      }
      await Deno.mkdir(world.device("/data/emptied"));
      await world.tell("podman-storage", `${storage}\n`);
      for (const command of failing) await world.tell(`fail-${command}`, "");
      const resetAt = async () =>
        (await world.orders()).findIndex((order) => /--uid=fleet-agent .* podman system reset --force$/.test(order));

      await world.live(["--uninstall", "--purge", "--dry-run"]);
      await world.live(["--uninstall"]);
      assertEquals(await resetAt(), -1);
      const { code, err } = await world.live(["--uninstall", "--purge"]);
      assertEquals(code, 0);
      assertMatch(err, warning);
      assert(await resetAt() >= 0 && await resetAt() < (await world.orders()).indexOf("userdel fleet-agent"));
      // What the agent's user cannot delete, root must not delete instead.
      assertEquals(existsSync(world.device("/data/full")), failing.length > 0);
    });
  }
});

Deno.test("install.sh --uninstall --purge says that a settings package stays, and how to remove it", () =>
  InstallSandbox.use(async (world) => {
    const purge = async () => (await world.live(["--uninstall", "--purge"])).out;
    assertEquals((await purge()).match(/.*settings.*/), null);
    await Deno.mkdir(world.device("/usr/lib/harmony-fleet-settings"), { recursive: true });
    const out = await purge();
    assertStringIncludes(out, "Kept: the package harmony-fleet-settings, but not its grants");
    assertStringIncludes(out, "apt-get purge harmony-fleet-settings removes it");
  }));

Deno.test("install.sh installs the script form with the given deno", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const args = [...firstInstall(world, release), "--deno", Deno.execPath()];
    const { code, err, out } = await world.live([...args, "--form=script"]);
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(out, "Using the script build for x86_64\n");
    assertStringIncludes(await Deno.readTextFile(world.device(`${LIBRARY}/fleet-agent-v1.0.0`)), "(script)");
    const deno = await Deno.stat(world.device(`${LIBRARY}/deno`));
    assertEquals([deno.size, (deno.mode ?? 0) & 0o777], [(await Deno.stat(Deno.execPath())).size, 0o755]);
    assertStringIncludes((await world.live(args)).out, "Nothing to change\n");
    const refused = await world.live([...args.slice(0, -1), world.path("password"), "--form=script"]);
    assertMatch(refused.err, /is not a program for x86_64/);
  }));
