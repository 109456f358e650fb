import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { PINNED_SERVER_VERSION as PINNED } from "../../../fleetctl/nats/server_versions.ts";
import { runProgram, shellQuote } from "../../../testing/run_program.ts";
import { findShippedServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { controlPlaneRelease, refuses, writePrinting } from "./control_plane_release.ts";
import { type InstallRun, InstallSandbox } from "./install_sandbox.ts";

const SERVER = "/usr/lib/harmony-control/nats-server";
const OLD = "2.10.27";

async function versionOf(path: string): Promise<string | undefined> {
  return /v([\d.]+)/.exec(await Deno.readTextFile(path))?.[1];
}

/** Returns the arguments of the one command in the installer's output that replaces the server. */
async function printedCommand({ out }: InstallRun): Promise<string[]> {
  const [, command] = /(?:run:\s+)(.* --nats-binary .*)/.exec(out) ?? [];
  assert(command !== undefined, out);
  const words = await runProgram("sh", ["-c", `printf '%s\\n' ${command}`]);
  return words.trimEnd().split("\n").slice(1);
}

Deno.test("a new control plane gets the newer of the release's server and the one in PATH", () =>
  InstallSandbox.use(async (world) => {
    const first = ["--from", await controlPlaneRelease(world, PINNED), "--control-plane", "--no-start", "--host=a"];
    for (const [inPath, chosen] of [["2.9.10", PINNED], [OLD, PINNED], ["2.100.0", "2.100.0"]]) {
      await writePrinting(world, world.path("fakes/nats-server"), `nats-server: v${inPath}`);
      const { code, err, out } = await world.live(first);
      assertEquals([code, err, await versionOf(world.device(SERVER))], [0, "", chosen]);
      assert(!out.includes("--nats-binary"), out);
      await Deno.remove(world.device(SERVER));
    }
  }));

Deno.test("a server that rejects the configuration does not replace the installed one", () =>
  InstallSandbox.use(async (world) => {
    const control = ["--from", await controlPlaneRelease(world), "--control-plane", "--no-start", "--host=a"];
    const real = shellQuote(await findShippedServer());
    await world.write(world.path("real"), `#!/bin/sh\nexec ${real} "$@"\n`, 0o755);
    // This is the real server too, but it does not know one of the settings.
    await world.write(
      world.path("strict"),
      `#!/bin/sh\n[ "$1" != -t ] || sed -i s/^write_deadline/dropped_setting/ "$3"\nexec ${real} "$@"\n`,
      0o755,
    );
    const strict = [...control, "--nats-binary", world.path("strict")];
    const message = "rejects the configuration in /etc/harmony-control/nats-1, so no program was replaced or restarted";
    const programs = () => world.tree(world.device("/usr/lib/harmony-control"));

    await refuses(world, strict, 1, message);
    assertEquals(await programs(), {});
    const { code, err } = await world.live([...control, "--nats-binary", world.path("real")]);
    assertEquals(code, 0, err);
    await world.tell("fleet-nats.service.active", "active");
    const [before, programsBefore] = [await world.tree(), await programs()];
    await refuses(world, strict, 1, 'unknown field "dropped_setting"');
    await refuses(world, [...strict, "--dry-run"], 1, message);
    assertEquals(await world.tree(), before);
    await refuses(world, [...strict, "--fleet-size=2000"], 1, message);
    assertEquals(await programs(), programsBefore);

    // The new server needs to accept only the configuration that the installer writes.
    await world.write(world.device("/etc/harmony-control/nats-1/nats.conf"), "no_such_setting: 1\n");
    assertEquals((await world.live([...control, "--nats-binary", world.path("real")])).code, 0);
  }));

Deno.test("the server is upgraded by the printed command after a backup, and goes back without one", (t) =>
  InstallSandbox.use(async (world) => {
    const release = world.path("it's new");
    await Deno.rename(await controlPlaneRelease(world, PINNED), release);
    const control = ["--from", release, "--control-plane", "--no-start"];
    const installed = () => versionOf(world.device(SERVER));
    const backups = () => Deno.readTextFile(world.path("backups")).catch(() => "");
    // The installer runs fleetctl through `env`, so this stand-in decides how a backup ends.
    const letBackups = (script: string) =>
      world.write(world.path("fakes/env"), `#!/bin/sh\ncase "$*" in *' nats backup '*) ${script} ;; esac\n`, 0o755);
    const takeBackup = `${shellQuote(world.device(SERVER))} >>${shellQuote(world.path("backups"))}; echo Saved to /b`;
    let upgrade: string[] = [];
    let goBack: string[] = [];

    await t.step("an unpatched server gets a warning, which names an open WebSocket port", async () => {
      await writePrinting(world, world.path("old"), `nats-server: v${OLD}`);
      const { code, err } = await world.live([...control, "--host=a", "--nats-binary", world.path("old")]);
      assertStringIncludes(err, `install.sh: warning: nats-server ${OLD} is unpatched; upgrade it`);
      assertEquals(code, 0);
      await writePrinting(world, world.path("fakes/ss"), '"nats-server"');
      assertStringIncludes((await world.live([...control, "--websocket-port=8443"])).err, "its WebSocket port");
    });
    await t.step("a rerun keeps the server, and prints the command that upgrades it", async () => {
      const rerun = await world.live(control);
      assertStringIncludes(rerun.out, "Nothing to change");
      assertStringIncludes(rerun.err, "its WebSocket port");
      assertEquals([rerun.code, await installed()], [0, OLD]);
      upgrade = [...await printedCommand(rerun), "--no-start"];
    });
    await t.step("nothing changes if the backup fails, or in a dry run", async () => {
      await world.tell("fleet-nats.service.active", "active");
      const before = await world.tree();
      await letBackups("echo 'fleetctl: no room'; exit 1");
      await refuses(world, upgrade, 1, "so nothing was replaced: no room");
      assertStringIncludes((await world.live([...upgrade, "--dry-run"])).out, "would back up to /var/backups/");
      assertEquals(await world.tree(), before);
    });
    await t.step("the upgrade backs up first, and keeps the old program", async () => {
      await letBackups(takeBackup);
      const run = await world.live(upgrade);
      assertStringIncludes(run.out, "+ back up to /b\n");
      assertEquals([run.code, run.err, await installed()], [0, "", PINNED]);
      assertEquals(await backups(), `nats-server: v${OLD}\n`);
      goBack = [...await printedCommand(run), "--no-start"];
      assertEquals(goBack.at(-2), world.device(`${SERVER}-v${OLD}`));
    });
    await t.step("going back takes no backup, keeps the newer program, and can be repeated", async () => {
      await letBackups("exit 1");
      assertEquals([(await world.live(goBack)).code, await installed()], [0, OLD]);
      assertEquals(await versionOf(world.device(`${SERVER}-v${PINNED}`)), PINNED);
      assertStringIncludes((await world.live(goBack)).out, "Nothing to change");
    });
    await t.step("an upgrade takes no backup while NATS is stopped, or if backups are off", async () => {
      await world.tell("fleet-nats.service.active", "failed");
      assert(!(await world.live([...upgrade, "--dry-run"])).out.includes("would back up"));
      await world.tell("fleet-nats.service.active", "active");
      assertEquals([(await world.live([...upgrade, "--no-backups"])).code, await installed()], [0, PINNED]);
    });
  }));
