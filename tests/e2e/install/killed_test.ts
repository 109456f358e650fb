import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { setUp } from "./installed_device.ts";

const KILLED = 137;
/** What the kernel's lock and the system's own services leave. */
const INCIDENTAL = /\.lock$|^\/run|\/linger/;

async function settled(world: InstallSandbox): Promise<Record<string, string>> {
  return Object.fromEntries(Object.entries(await world.tree()).filter(([path]) => !INCIDENTAL.test(path)));
}

/** Nothing that has its final name is half of anything. */
async function assertWhole(world: InstallSandbox, when: string): Promise<void> {
  for (const [path, what] of Object.entries(await world.tree())) {
    const name = path.split("/").at(-1) ?? "";
    if (name.startsWith(".harmony-install.")) continue;
    if (what.startsWith("-> /")) {
      const target = world.device(what.slice("-> ".length));
      assert(await Deno.stat(target).then((info) => info.isFile, () => false), `${when}: ${path} leads nowhere`);
    }
    if (/fleet-(?:agent|updater)-v[0-9.]+$/.test(name)) {
      assert(what.startsWith("755 #!/bin/sh\n") && what.endsWith("esac\n"), path);
    }
    if (name.endsWith(".json")) JSON.parse(what.slice("640 ".length));
    if (name === "nats-password") assertEquals(what, "640 secret\n", when);
  }
}

interface Killed {
  /** Makes the device that the run begins with. */
  readonly begin: (world: InstallSandbox) => Promise<void>;
  readonly args: (world: InstallSandbox) => string[];
  /** What must hold of every device on which the run was killed. */
  readonly always?: (world: InstallSandbox, when: string) => Promise<void>;
}

/** All that a run can see: the device and what its stand-ins remember, but not their logs. */
async function visible(world: InstallSandbox): Promise<string> {
  const { "/log": _log, "/runs": _runs, ...remembered } = await world.tree(world.state);
  return JSON.stringify([await world.tree(), remembered]);
}

/**
 * Lets a run finish what a kill before each change of another one leaves. One run copies the device at all those
 * moments, and one real kill shows that the copies are faithful.
 */
function killEverywhere({ args, begin, always = () => Promise.resolve() }: Killed): Promise<void> {
  return InstallSandbox.use(async (world) => {
    await begin(world);
    const { code, err } = await world.live(args(world), { copies: true });
    assertEquals([code, err], [0, ""]);
    const calls = await world.calls();
    assert(calls > 20, `${calls} calls`);
    const wanted = await settled(world);
    const left: string[] = [];
    for (let call = 1; call <= calls; call++) {
      const when = `killed at ${call} of ${calls}`;
      await world.restore(call);
      // Many calls change nothing.
      const found = await visible(world);
      const isNew = !left.includes(found);
      left.push(found);
      if (!isNew) continue;
      await assertWhole(world, when);
      await always(world, when);
      const { code, err } = await world.live(args(world));
      assertEquals([code, err], [0, ""], when);
      assertEquals(await settled(world), wanted, when);
    }
    await InstallSandbox.use(async (other) => {
      const killAt = Math.ceil(calls * 0.75);
      await begin(other);
      const killed = await other.live(args(other), { killAt });
      assertEquals(killed.code, KILLED, killed.err);
      assertEquals(await visible(other), left[killAt - 1]);
      const { code, err } = await other.live(args(other));
      assertEquals([code, err, await settled(other)], [0, "", wanted]);
    });
  });
}

Deno.test("the next run finishes a first install that was killed at any step", () =>
  killEverywhere({
    begin: async (world) => {
      await world.release("1.0.0");
      await world.addPodman();
    },
    args: (world) => firstInstall(world, world.path("release-1.0.0")),
  }));

Deno.test("a killed install.sh upgrade leaves both programs running, and the next run finishes it", () =>
  killEverywhere({
    begin: async (world) => {
      await setUp(world);
      await Deno.writeTextFile(world.path("password"), "secret\n");
      await world.release("2.0.0");
    },
    args: (world) => ["--from", world.path("release-2.0.0"), "--switch-agent"],
    always: async (world, when) => {
      for (const path of ["/usr/local/bin/fleet-agent", "/usr/local/sbin/fleet-updater"]) {
        assertStringIncludes(await Deno.readLink(world.device(path)), "/usr/lib/harmony-fleet/fleet-");
      }
      for (const name of ["fleet-agent", "fleet-updater"]) {
        assertEquals(await world.unitState(name), "active", `${when}: ${name}`);
      }
    },
  }));

Deno.test("the next run finishes an uninstall that was killed", () =>
  killEverywhere({
    begin: async (world) => {
      await setUp(world);
    },
    args: () => ["--uninstall", "--purge"],
  }));

Deno.test("the next run restarts a service that was changed but not yet restarted", () =>
  InstallSandbox.use(async (world) => {
    await setUp(world);
    const release = await world.release("2.0.0");
    const args = ["--from", release, "--switch-agent"];
    await world.live([...args, "--dry-run"]);
    assertEquals((await world.live(args, { copies: true })).code, 0);
    const calls = await world.calls();
    for (let call = 1;; call++) {
      assert(call <= calls);
      await world.restore(call);
      const link = await Deno.readLink(world.device("/usr/local/bin/fleet-agent"));
      if (link.endsWith("-v2.0.0")) break;
    }
    await Deno.remove(world.path("state", "log"));
    assertEquals((await world.live(args)).code, 0);
    assert((await world.orders()).includes("systemctl restart --no-block fleet-agent.service"));
  }));
