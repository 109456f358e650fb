import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { existsSync } from "node:fs";
import { PINNED_SERVER_VERSION } from "../../../fleetctl/nats/server_versions.ts";
import { withProgress } from "../../../fleetctl/render/terminal.ts";
import { shellQuote } from "../../../testing/run_program.ts";
import { controlPlaneRelease, refuses, writeBackup } from "./control_plane_release.ts";
import { InstallSandbox } from "./install_sandbox.ts";

const MARK = "/var/lib/harmony-control/restoring";
const DATA = "/var/lib/harmony-control/nats-1";

/** A progress line as `fleetctl` writes it to a pipe. */
async function progressLine(what: string, detail: string): Promise<string> {
  const line = Promise.withResolvers<string>();
  const terminal = { errIsTerminal: false, err: (text: string) => Promise.resolve(line.resolve(text)) };
  const pace = { afterMs: 0, everyMs: 60_000, everyInLogMs: 60_000 };
  return await withProgress(terminal, what, (report) => {
    report(detail);
    return line.promise;
  }, pace);
}

/**
 * Installs a control plane without data. Stand-ins record each start of NATS with its `sync_interval`, each restore,
 * and each sync of the data.
 */
async function prepare(world: InstallSandbox) {
  const install = ["--from", await controlPlaneRelease(world, PINNED_SERVER_VERSION), "--control-plane"];
  assertEquals((await world.live([...install, "--host=a", "--no-start"])).code, 0);
  await writeBackup(world, "backup");
  const record = (text: string) => `echo "${text}" >>${shellQuote(world.path("events"))}`;
  const fake = (name: string, script: string) =>
    world.write(world.path("fakes", name), `#!/bin/sh\n${script}\n`, 0o755);
  // The installer starts NATS with `systemctl restart`, and the last ExecStart of the unit and its drop-ins counts.
  // This stand-in also empties the installed fleetctl, so that the final check needs no server.
  await Deno.rename(world.path("fakes/systemctl"), world.path("fakes/plain-systemctl"));
  await fake(
    "systemctl",
    `if [ "$*" = 'restart fleet-nats.service' ]; then
      config=$(cat "$FAKE_UNITS/$2" "$FAKE_ROOT/run/systemd/system/$2.d"/*.conf 2>/dev/null |
        sed -n 's/\${NODE}/nats-1/; s/^ExecStart=.* --config //p' | tail -n 1)
      ${record(`start $(sed -n 's/.*"sync_interval": "\\(.*\\)".*/\\1/p' "$FAKE_ROOT$config")`)}
    fi
    echo '#!/bin/sh' >"$FAKE_ROOT/usr/local/bin/fleetctl"
    exec plain-systemctl "$@"`,
  );
  await fake(
    "sync",
    `[ "$*" = "-f $FAKE_ROOT${DATA}" ] || exit 0
    [ ! -e "$FAKE_STATE/bad-disk" ] || { echo 'sync: Input/output error'; exit 1; }
    ${record(`sync$([ ! -e "$FAKE_ROOT${MARK}" ] || echo ' with mark')`)}`,
  );
  return {
    install,
    restore: [...install, "--restore", world.path("backup")],
    /** The installer runs `fleetctl` through `env`, so a stand-in for that decides how the restore ends. */
    letRestore: (script: string) =>
      fake(
        "env",
        `case "$*" in *--dry-run) ;; *' nats restore '*) ${record("restore")}; ${script} ;; esac`,
      ),
    /** Returns the events since the last call. */
    async events(): Promise<string[]> {
      const text = await Deno.readTextFile(world.path("events"));
      await Deno.truncate(world.path("events"));
      return text.split("\n").filter((line) => line !== "");
    },
    /** The files in `/run` that are about NATS. */
    async leftovers(): Promise<string[]> {
      return Object.keys(await world.tree(world.device("/run"))).filter((path) => path.endsWith(".conf"));
    },
  };
}

Deno.test("a restore runs without syncing each write, and syncing is on again however it ends", (t) =>
  InstallSandbox.use(async (world) => {
    const { events, install, leftovers, letRestore, restore } = await prepare(world);
    const config = () => Deno.readTextFile(world.device("/etc/harmony-control/nats-1/nats.conf"));
    const configBefore = await config();
    const isMarked = () => existsSync(world.device(MARK));
    const progress = await progressLine("restoring device-info", "120 of 400 entries");
    const showProgress = `printf %s ${shellQuote(progress)} >&2`;
    const wholeRestore = ["start 2m", "restore", "sync with mark", "start always"];
    const kill = async () => {
      await letRestore("kill -9 0");
      await world.live(restore);
      assertEquals(await events(), ["start 2m", "restore"]);
    };

    await t.step("a failed restore names its cause and not its progress, and keeps the mark", async () => {
      await letRestore(`echo 'fleetctl: no room (3 tries)' >&2; ${showProgress}; exit 1`);
      await refuses(world, restore, 1, "install.sh: no room (3 tries)");
      assertEquals(await events(), ["start 2m", "restore", "start always", "sync with mark"]);
      assertEquals([isMarked(), await leftovers()], [true, []]);
    });
    await t.step("after a kill, a reboot or any restart of NATS would turn syncing on", async () => {
      await kill();
      assertEquals([await config(), await leftovers()], [configBefore, ["/harmony-control-restore.conf"]]);
      assertEquals(Deno.statSync(world.device("/run/harmony-control-restore.conf")).mode, 0o100640);
    });
    await t.step("a run without --restore turns syncing on before it refuses, and a dry run does not", async () => {
      await refuses(world, [...install, "--dry-run"], 1, "a restore has not finished");
      assertEquals(await events(), []);
      await refuses(world, install, 1, "a restore has not finished");
      assertEquals(await events(), ["start always", "sync with mark"]);
      assertEquals([isMarked(), await leftovers()], [true, []]);
    });
    await t.step("the mark stays if the disk cannot sync", async () => {
      await letRestore(':>"$FAKE_STATE/bad-disk"');
      await refuses(world, restore, 1, "cannot sync the restored data; fix the cause, and run this again: sync: Input");
      assertEquals([await events(), isMarked()], [["start 2m", "restore"], true]);
      await Deno.remove(`${world.state}/bad-disk`);
    });
    await t.step("a repeated restore shows its progress, and syncs before it removes the mark", async () => {
      await letRestore(`${showProgress}; echo 'Everything since then is forgotten'`);
      const { code, err, out } = await world.live(restore);
      assertEquals([code, err], [0, ""]);
      assertStringIncludes(out, `\n  ... ${progress.replace("fleetctl: ", "")}`);
      assert(out.endsWith("Everything since then is forgotten\n"), out);
      assertEquals(await events(), ["sync with mark", ...wholeRestore]);
      assertEquals([isMarked(), await leftovers(), await config()], [false, [], configBefore]);
    });
    await t.step("a run after a killed restore that was finished by hand turns syncing on", async () => {
      await kill();
      await Deno.remove(world.device(MARK));
      await letRestore("exit 1");
      assertEquals((await world.live(install)).code, 0);
      assertEquals([await events(), await leftovers()], [["start always", "sync"], []]);
    });
  }));
