import { assertEquals, assertStringIncludes } from "@std/assert";
import { firstInstall, type InstallRun, InstallSandbox } from "./install_sandbox.ts";
import { installed } from "./installed_device.ts";

const CONFIG = "/etc/harmony-fleet";

/** From now on, the agent becomes READY only while no file of its configuration has one of these words. */
async function refuse(world: InstallSandbox, ...words: string[]): Promise<void> {
  const exits = `"$FAKE_STATE/exits-fleet-agent.service"`;
  const found = `grep -rqE --exclude='*.previous' --exclude='.*' '${words.join("|")}' "$FAKE_ROOT${CONFIG}"`;
  await world.tell("on-stop-fleet-agent.service", `if ${found}; then echo 75 >${exits}; else rm -f ${exits}; fi\n`);
}

async function setPassword(world: InstallSandbox, password: string, ...options: string[]): Promise<InstallRun> {
  await Deno.writeTextFile(world.path("password"), password);
  return await world.live([...firstInstall(world, world.path("release-1.0.0")), ...options]);
}

/** The password in use, then the previous one if it is kept. */
async function passwords(world: InstallSandbox): Promise<string[]> {
  const files = Object.entries(await world.tree(world.device(CONFIG)));
  return files.filter(([name]) => name.includes("password")).map(([, what]) => what.slice("640 ".length).trim());
}

Deno.test("install.sh restores the working configuration when a password, CA, server or name is refused", () =>
  InstallSandbox.use(async (world) => {
    await world.write(world.path("ca"), "right");
    await world.write(world.path("other"), "wrong");
    const ca = ["--ca-file", world.path("ca")];
    await installed(world, ...ca);
    await refuse(world, "wrong");
    const before = await world.tree();
    for (
      const change of [
        ["--nats-password-file", world.path("other")],
        ["--ca-file", world.path("other")],
        ["--nats-server", "tls://wrong:4222"],
        ["--device-id", "wrong"],
      ]
    ) {
      const { code, err } = await setPassword(world, "secret\n", ...ca, ...change);
      assertEquals(code, 1, err);
      assertStringIncludes(err, "restored the previous configuration, which works");
      assertEquals(await world.tree(), before);
      assertEquals(await world.unitState("fleet-agent"), "active");
    }
  }));

Deno.test("install.sh keeps the last working password through runs that cannot verify a new one", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    assertEquals((await setPassword(world, "wrong-1", "--no-start")).code, 0);
    assertEquals(await passwords(world), ["wrong-1", "secret"]);
    await refuse(world, "wrong", "secret");
    const outage = await setPassword(world, "wrong-2");
    assertEquals(outage.code, 75);
    assertStringIncludes(outage.err, "the previous configuration does not work either");
    assertEquals(await passwords(world), ["wrong-2", "secret"]);
    await refuse(world, "wrong");
    assertEquals((await setPassword(world, "wrong-2")).code, 1);
    assertEquals(await passwords(world), ["secret"]);
  }));

Deno.test("install.sh restores a password that the agent verified after an earlier run had ended", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    assertEquals((await setPassword(world, "second", "--no-start")).code, 0);
    await world.tell("fleet-agent.service.invocation", "7");
    await refuse(world, "wrong", "secret");
    assertEquals((await setPassword(world, "wrong")).code, 1);
    assertEquals(await passwords(world), ["second"]);
  }));

Deno.test("install.sh keeps the working password when it is interrupted, killed, or may not start the agent", () =>
  InstallSandbox.use(async (world) => {
    await installed(world);
    const hook = "on-stop-fleet-agent.service";
    await world.tell(hook, `rm "$FAKE_STATE/${hook}"\nkill -INT 0\n`);
    assertEquals((await setPassword(world, "wrong")).code, 130);
    assertEquals([await passwords(world), await world.unitState("fleet-agent")], [["secret"], "active"]);
    await world.tell("idle-code", "3");
    assertStringIncludes((await setPassword(world, "wrong")).out, "Leaving the agent unchanged (quarantined)");
    assertEquals(await passwords(world), ["wrong", "secret"]);
    await world.tell("idle-code", "0");
    await world.tell(hook, "kill -KILL 0\n");
    await setPassword(world, "wrong again");
    await refuse(world, "wrong");
    assertEquals((await setPassword(world, "wrong again")).code, 1);
    assertEquals(await passwords(world), ["secret"]);
  }));

Deno.test("install.sh restores a key when the agent is READY only thanks to a token from that key", () =>
  InstallSandbox.use(async (world) => {
    const args = [
      ...["--from", await world.release("1.0.0"), "--device-id=device-1", "--nats-server=tls://a:4222"],
      ...["--zitadel-key", world.path("key"), "--zitadel-url=https://id.example", "--zitadel-project=1"],
    ];
    await world.write(world.path("key"), '{"userId":"right"}');
    assertEquals((await world.live(args)).code, 0);
    const before = await world.tree();
    await world.write(world.path("key"), '{"userId":"wrong"}');
    const report = `"$FAKE_STATE/self-test"`;
    await world.tell(
      "on-self-test",
      `rm -f ${report}\n! grep -q wrong "$FAKE_ROOT${CONFIG}/zitadel-key.json" ||
        echo '{"name":"nats","result":"failed","reason":"unknown key"}' >${report}\n`,
    );
    const { code, err } = await world.live(args);
    assertEquals(code, 1);
    assertStringIncludes(err, "cannot log in with the new configuration: nats: unknown key\n");
    assertEquals(await world.tree(), before);
  }));

Deno.test("install.sh restores the units when the updater does not start with the new ones", () =>
  InstallSandbox.use(async (world) => {
    const release = await installed(world);
    const before = await world.tree(world.device("/etc"));
    for (const name of ["agent", "updater"]) await world.write(`${release}/systemd/fleet-${name}.service`, "new");
    await world.sign(release);
    await world.tell("fail-fleet-updater-v1.1.0", "");
    assertEquals((await world.live(["--from", release])).code, 1);
    assertEquals(await world.tree(world.device("/etc")), before);
  }));

Deno.test("install.sh leaves no earlier device's password in an image", () =>
  InstallSandbox.use(async (world) => {
    const args = [...firstInstall(world, await world.release("1.0.0")), "--root", world.root];
    assertEquals((await world.run(args)).code, 0);
    await Deno.writeTextFile(world.path("password"), "second");
    assertEquals((await world.run(args)).code, 0);
    assertEquals(await passwords(world), ["second"]);
  }));
