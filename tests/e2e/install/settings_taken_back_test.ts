import { assertEquals, assertStringIncludes } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { actions, AGENT_LINK, installed, LIBRARY, link, UPDATER_LINK } from "./installed_device.ts";

const CONFIG = "/etc/harmony-fleet";
const SELF_TEST = '{"name":"nats","result":"failed","reason":"wrong password"}';

Deno.test("install.sh reverts a configuration with which the new agent fails its self-test", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const before = await world.tree(world.device(CONFIG));
    await Deno.writeTextFile(world.path("password"), "wrong");
    await world.tell("self-test", SELF_TEST);
    const { code, err } = await world.live([...firstInstall(world, release), "--switch-agent"]);
    assertEquals(code, 1);
    assertStringIncludes(err, "failed its self-test: nats: wrong password\n");
    assertStringIncludes(err, "restored the previous configuration\n");
    assertEquals(await world.tree(world.device(CONFIG)), before);
    assertEquals(await actions(world), ["systemctl restart fleet-updater.service"]);
    // The updater has one, too: it runs with what it had.
    const renamed = [...firstInstall(world, release), "--switch-agent", "--device-id", "device-2"];
    assertEquals((await world.live(renamed)).code, 1);
    assertEquals(await world.tree(world.device(CONFIG)), before);
    assertEquals(await actions(world), Array(3).fill("systemctl restart fleet-updater.service"));
  }));

Deno.test("install.sh reverts a configuration with which the updater does not start", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const before = await world.tree(world.device(CONFIG));
    await Deno.writeTextFile(world.path("updater.json"), "wrong");
    const fails = `"$FAKE_STATE/fail-fleet-updater.service"`;
    const isWrong = `grep -q wrong "$FAKE_ROOT${CONFIG}/updater.json"`;
    await world.tell("on-stop-fleet-updater.service", `if ${isWrong}; then : >${fails}; else rm -f ${fails}; fi\n`);
    const { code, err } = await world.live([
      ...firstInstall(world, release),
      "--updater-config",
      world.path("updater.json"),
    ]);
    assertEquals(code, 1);
    assertStringIncludes(err, "restored the previous fleet-updater\n");
    assertEquals(await world.tree(world.device(CONFIG)), before);
    assertEquals(await link(world, UPDATER_LINK), `${LIBRARY}/fleet-updater-v1.0.0`);
    assertEquals(await world.unitState("fleet-updater"), "active");
  }));

Deno.test("install.sh keeps no old secret beside the working one", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await Deno.writeTextFile(world.path("password"), "another secret");
    assertEquals((await world.live([...firstInstall(world, release), "--switch-agent"])).code, 0);
    assertEquals(await Deno.readTextFile(world.device(`${CONFIG}/nats-password`)), "another secret");
    const names = Object.keys(await world.tree(world.device(CONFIG)));
    assertEquals(names.filter((name) => name.includes("password")), ["/nats-password"]);
  }));

Deno.test("install.sh switches the agent if the updater is unresponsive and no upgrade is under way", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    await world.tell("idle-code", "1");
    await world.tell("idle-code-next", "0");
    assertEquals((await world.live(["--from", release, "--switch-agent"])).code, 0);
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.1.0`);
  }));

Deno.test("install.sh gives the self-test the agent's proxy", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const variables = 'https_proxy=http://proxy.invalid "no_proxy=a.invalid *.b.invalid"';
    await world.tell("environment", variables);
    assertEquals((await world.live(["--from", release, "--switch-agent"])).code, 0);
    const selfTest = (await world.orders()).find((order) => /^systemd-run .*--self-test/.test(order));
    assertStringIncludes(selfTest ?? "", ` --property=Environment=${variables} -- `);
  }));

Deno.test("install.sh leaves the agent to an upgrade that began during the self-test", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const target = `${LIBRARY}/fleet-agent-v2.0.0`;
    await world.tell("on-self-test", `ln -sfn ${target} "$FAKE_ROOT${AGENT_LINK}"\n`);
    const { code, out } = await world.live(["--from", release, "--switch-agent"]);
    assertEquals(code, 0);
    assertStringIncludes(out, "Leaving the agent unchanged (upgraded)");
    assertEquals(await link(world, AGENT_LINK), target);
    assertEquals(await actions(world), ["systemctl restart fleet-updater.service"]);
  }));

Deno.test("install.sh does not undo an upgrade that began during the self-test, pass or fail", () =>
  InstallSandbox.use(async (world) => {
    const deno = (release: string, name: string) =>
      world.write(`${release}/runtime/x86_64/deno`, `#!/bin/sh\n# ${name}\necho deno 2.9.9\n`, 0o755);
    await deno(await world.release("1.0.0"), "old");
    await world.sign(world.path("release-1.0.0"));
    const release = await installed(world, "--form=script");
    await deno(release, "new");
    await world.sign(release);
    const target = `${LIBRARY}/fleet-agent-v2.0.0`;
    await world.tell("on-self-test", `ln -sfn ${target} "$FAKE_ROOT${AGENT_LINK}"\necho 4 >"$FAKE_STATE/idle-code"\n`);
    await world.tell("self-test", SELF_TEST);
    const { code, err } = await world.live(["--from", release, "--form=script", "--switch-agent"]);
    assertEquals(code, 4, err);
    assertEquals(await link(world, AGENT_LINK), target);
    assertEquals(await actions(world), ["systemctl restart fleet-updater.service"]);
  }));

Deno.test("install.sh sets up a device without subordinate IDs for containers, and says so", () =>
  InstallSandbox.use(async (world) => {
    await world.addPodman();
    await world.tell("fail-usermod", "");
    const { code, err } = await world.live(firstInstall(world, await world.release("1.0.0")));
    assertEquals([code, err], [
      0,
      "install.sh: cannot give fleet-agent sub-uids: containers will not run until you fix this and rerun install.sh\n",
    ]);
    assertEquals(await world.unitState("fleet-agent"), "active");
  }));
