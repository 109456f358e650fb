import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { PINNED_SERVER_VERSION } from "../../../fleetctl/nats/server_versions.ts";
import { identitySettings } from "../../../lib/identity/identity_settings.ts";
import { runProgram, shellQuote } from "../../../testing/run_program.ts";
import { controlPlaneRelease, refuses, writeBackup, writePrinting } from "./control_plane_release.ts";
import { InstallSandbox } from "./install_sandbox.ts";

const ZITADEL = ["--zitadel-url", "https://id.example/", "--zitadel-project", "42"];

Deno.test("--zitadel-key configures the identity, and leaves no copy of a replaced key", () =>
  InstallSandbox.use(async (world) => {
    const device = ["--from", await world.release("1.0.0"), "--device-id", "d", "--nats-server", "tls://nats.example"];
    const keyed = [...device, "--zitadel-key", world.path("key")];
    await world.write(world.path("key"), "a token");
    await refuses(world, keyed, 64, "needs --zitadel-url");
    await refuses(world, [...device, ...ZITADEL], 64, "need --zitadel-key");
    await refuses(world, [...keyed, ...ZITADEL, "--token-file", world.path("key")], 64, "cannot be combined");
    await refuses(world, [...keyed, ...ZITADEL], 1, "not a service user's JSON key");
    for (const keyId of ["1", "2"]) {
      await world.write(world.path("key"), JSON.stringify({ userId: "d", keyId }));
      assertEquals((await world.live([...keyed, ...ZITADEL])).code, 0);
    }
    const files = await world.tree(world.device("/etc/harmony-fleet"));
    assertEquals(Object.keys(files), ["/agent.json", "/updater.json", "/upgrade-trial", "/zitadel-key.json"]);
    assertEquals(files["/zitadel-key.json"], '640 {"userId":"d","keyId":"2"}');
    const { identity } = JSON.parse(await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json")));
    assertEquals(identitySettings(identity, ""), {
      issuer: "https://id.example",
      projectId: "42",
      keyFile: "/etc/harmony-fleet/zitadel-key.json",
    });
  }));

Deno.test("--oidc-key configures a client that signs its own assertions", () =>
  InstallSandbox.use(async (world) => {
    const device = ["--from", await world.release("1.0.0"), "--device-id", "d", "--nats-server", "tls://nats.example"];
    const key = ["--oidc-key", world.path("key")];
    // Some issuers call themselves so, and tokens must match exactly.
    const issuer = ["--oidc-issuer", "https://id.example/o/fleet/"];
    await world.write(world.path("key"), JSON.stringify({ userId: "d" }));
    await refuses(world, [...device, ...key], 64, "needs --oidc-issuer");
    await refuses(world, [...device, ...issuer], 64, "need --oidc-key");
    await refuses(world, [...device, ...key, ...issuer, "--oidc-scope", 'a"b'], 64, "must be one scope");
    await refuses(world, [...device, ...key, ...issuer, "--zitadel-key", world.path("key")], 64, "cannot be combined");
    for (const scopes of [[], ["roles", "api://fleet/.default"]]) {
      const options = [...device, ...key, ...issuer, ...scopes.map((scope) => `--oidc-scope=${scope}`)];
      assertEquals((await world.live(options)).code, 0);
      const { identity } = JSON.parse(await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json")));
      assertEquals(identitySettings(identity, ""), {
        issuer: "https://id.example/o/fleet/",
        grant: "client-credentials",
        scopes: scopes.length === 0 ? ["openid"] : scopes,
        keyFile: "/etc/harmony-fleet/oidc-key.json",
      });
    }
    assertEquals((await world.tree(world.device("/etc/harmony-fleet")))["/oidc-key.json"], '640 {"userId":"d"}');
  }));

async function assertBackupOptions(world: InstallSandbox, control: readonly string[]): Promise<void> {
  const timerFiles = async () =>
    Object.keys(await world.tree()).filter((path) => /fleet-backup|last-backup/.test(path));
  assertEquals([(await timerFiles()).length, (await world.tree())["/var/backups/harmony-control"]], [4, "700 folder"]);
  await refuses(world, [...control, "--backup-dir", "backups"], 64, "must be an absolute path");
  await refuses(world, [...control, "--backup-dir", "/etc/harmony-control/old"], 64, "must not be in");
  await world.live([...control, "--no-backups"]);
  assertStringIncludes((await world.live(control)).out, "Nothing to change\nNote: daily backups are OFF");
  assertEquals(await timerFiles(), []);
  await world.live([...control, "--backup-dir", "/mnt/my disk/"]);
  assertStringIncludes((await world.live(control)).out, "go to /mnt/my disk. Copy that folder off this machine");
  assertEquals((await timerFiles()).length, 4);
}

async function assertMountIsRemembered(world: InstallSandbox, control: readonly string[]): Promise<void> {
  const settings = () => Deno.readTextFile(world.device("/etc/harmony-control/backup.env"));
  const choose = [...control, "--backup-dir", "/mnt/nas/fleet"];
  await world.write(world.path("fakes/findmnt"), `#!/bin/sh\necho ${shellQuote(world.device("/mnt/nas"))}\n`, 0o755);
  await world.live(choose);
  await Deno.remove(world.path("fakes/findmnt"));
  assertMatch((await world.live(control)).out, /FAIL until \/mnt\/nas is mounted.*--backup-dir/);
  assertStringIncludes(await settings(), 'BACKUP_MOUNT="/mnt/nas"');
  assert(!("/mnt/nas/fleet" in await world.tree()));
  await world.live(choose);
  assertStringIncludes(await settings(), 'BACKUP_MOUNT=""');
}

/** Expects an empty server, and a copy of the control plane's folder in the sandbox. */
async function assertBackupIsChecked(world: InstallSandbox, restore: readonly string[]): Promise<void> {
  const before = await world.tree();
  await refuses(world, [...restore, "--no-start"], 64, "cannot be combined");
  await refuses(world, restore, 1, "not a complete backup");
  for (const day of ["2026-01-01", "2026-01-02"]) await writeBackup(world, `backups/${day}`);
  await refuses(world, restore, 1, "2026-01-02: it has no keys");
  const newest = world.path("backups/2026-01-02");
  await runProgram("tar", ["-C", world.path(""), "-cf", `${newest}/keys.tar`, "harmony-control"]);
  assertStringIncludes((await world.live([...restore, "--dry-run"])).out, `would restore the data of ${newest}`);
  await Deno.truncate(`${newest}/task-plan.tar.s2`, 3);
  await refuses(world, [...restore, "--dry-run"], 1, "task-plan.tar.s2: it does not match its checksum");
  await Deno.rename(world.path("harmony-control"), `${newest}/keys`);
  await world.write(`${newest}/keys.sha256`, `${"0".repeat(64)}  ca/key.pem\n`);
  await refuses(world, restore, 1, "its keys are damaged");
  assertEquals(await world.tree(), before);
}

/** Expects an installed server without data. */
async function assertFailedRestoreIsSafe(world: InstallSandbox, install: readonly string[]): Promise<void> {
  const restore = [...install, "--restore", world.path("backup")];
  const enabled = async () =>
    Object.keys(await world.tree(world.device("/etc/systemd/system/multi-user.target.wants")));
  const services = await enabled();
  await writeBackup(world, "backup");
  // The installer runs `fleetctl nats restore` through `env`, so this stand-in decides how the restore ends.
  await world.write(world.path("fakes/env"), "#!/bin/sh\necho 'fleetctl: no room'; exit 1\n", 0o755);
  await refuses(world, restore, 1, "no room");
  assertEquals(await enabled(), []);
  await refuses(world, install, 1, "a restore has not finished");

  const store = world.device("/var/lib/harmony-control/nats-1");
  const bucket = shellQuote(`${store}/jetstream/FLEET/streams/KV_device-info`);
  await world.write(world.path("fakes/env"), `#!/bin/sh\nmkdir -p ${bucket}; exit 4\n`, 0o755);
  await refuses(world, restore, 1, "an operator on another machine has connected");

  // Someone finishes the restore by hand.
  await world.write(`${store}/jetstream/bucket`, "live data", 0o600);
  await world.tell("fleet-operator.service.active", "active");
  await refuses(world, restore, 1, "this server has a fleet's data");

  await world.tell("fleet-operator.service.active", "inactive");
  // This restore succeeds, and replaces the installed fleetctl, so that the final check needs no server.
  const wrapper = shellQuote(world.device("/usr/local/bin/fleetctl"));
  await world.write(world.path("fakes/env"), `#!/bin/sh\necho '#!/bin/sh' >${wrapper}\n`, 0o755);
  const { code, err, out } = await world.live(restore);
  assertEquals(code, 0, err);
  const aside = /before-restore\.\w+/.exec(out)?.[0];
  assertEquals(await Deno.readTextFile(`${store}/${aside}/jetstream/bucket`), "live data");
  assertEquals(await enabled(), services);
  assert(!("/var/lib/harmony-control/restoring" in await world.tree()));
}

/** Expects a running server, and a stand-in for `env` that succeeds. */
async function assertOperatorStaysOff(world: InstallSandbox, install: readonly string[]): Promise<void> {
  const unit = "/etc/systemd/system/fleet-operator.service";
  const link = "/etc/systemd/system/multi-user.target.wants/fleet-operator.service";
  // Restarting NATS replaces the installed fleetctl, so that the final check needs no server.
  await world.tell(
    "on-stop-fleet-nats.service",
    `echo '#!/bin/sh' >${shellQuote(world.device("/usr/local/bin/fleetctl"))}`,
  );
  const stopAndInstall = async () => {
    for (const name of ["nats", "operator"]) await world.tell(`fleet-${name}.service.active`, "inactive");
    const { code, err, out } = await world.live(install);
    assertEquals(code, 0, err);
    const said = /fleet-operator is (\w+) on this server.*'systemctl (\w+)/.exec(out)?.slice(1);
    return [said, await world.unitState("fleet-operator"), link in await world.tree()];
  };
  assertEquals(await stopAndInstall(), [undefined, "active", true]);
  await Deno.remove(world.device(link));
  assertEquals(await stopAndInstall(), [["disabled", "enable"], "inactive", false]);
  await Deno.remove(world.device(unit));
  await Deno.symlink("/dev/null", world.device(unit));
  assertEquals(await stopAndInstall(), [["masked", "unmask"], "inactive", false]);
  assertEquals((await world.tree())[unit], "-> /dev/null");
  await Deno.remove(world.device(unit));
  assertEquals(await stopAndInstall(), [undefined, "active", true]);
}

// The lab's scenarios `production-guide-*`, `control-plane` and `lost-server` start the services.
Deno.test("--control-plane refuses bad input, installs once and uninstalls", () =>
  InstallSandbox.use(async (world) => {
    const release = await controlPlaneRelease(world);
    const printing = (path: string, line: string) => writePrinting(world, path, line);
    const control = ["--from", release, "--control-plane", "--no-start"];
    const first = [...control, "--host", "nats.example", ...ZITADEL];

    await refuses(world, ["--host", "a"], 64, "require --control-plane");
    await refuses(world, [...first, "--join-group", "edge"], 64, "cannot be combined with --no-start");
    await refuses(world, [...first, "--join-group", "my shops"], 64, "--join-group: must be 1 to 128");
    await refuses(world, [...first, "--join-uses", "100000"], 64, "needs --join-group");
    await refuses(world, [...first, "--join-uses", "100001"], 64, "from 1 to 100000");
    await refuses(world, [...first, "--device-id", "d"], 64, "cannot be combined");
    await refuses(world, [...first, "--nats-binary", world.path("none")], 1, "not an executable file");
    await printing(world.path("fakes/nats-server"), "nats-server: v2.9.10");
    await refuses(world, first, 1, "2.10 or newer is required");
    await printing(world.path("fakes/nats-server"), "nats-server: v2.10.3");
    await refuses(world, first, 1, "devices with tokens need nats-server 2.10.4");
    const withoutIssuer = async () => {
      const { code, out } = await world.live([...control, "--host", "nats.example", "--dry-run"]);
      return { code, hasCallout: out.includes("fleet-callout.service") };
    };
    assertEquals(await withoutIssuer(), { code: 0, hasCallout: false });
    await printing(world.path("fakes/nats-server"), "nats-server: v2.10.4");
    assertEquals(await withoutIssuer(), { code: 0, hasCallout: true });
    await refuses(world, control, 64, "--host is required");
    await refuses(world, [...first, "--port", "x"], 64, "Expected a whole number");
    await printing(world.path("fakes/ss"), 'LISTEN 0 511 *:443 *:* users:(("nginx",pid=1,fd=6))');
    await refuses(world, [...first, "--websocket-port", "443"], 1, "another program listens there");
    const before = await world.tree();
    assertStringIncludes((await world.live([...first, "--dry-run"])).out, "would create the user fleet-callout");
    assertEquals(await world.tree(), before);

    await printing(world.path("fakes/nats-server"), `nats-server: v${PINNED_SERVER_VERSION}`);
    const { code, err } = await world.live(first);
    assertEquals([code, err], [0, ""]);
    const installed = await world.tree();
    assertEquals(["callout", "ca"].map((name) => installed[`/etc/harmony-control/${name}`]), [
      "2750 folder",
      "700 folder",
    ]);
    assertStringIncludes((await world.live(control)).out, "Nothing to change");
    assertEquals(await world.tree(), installed);

    await refuses(
      world,
      [...control, "--port", "4223"],
      64,
      "without --allow-lockout: enrolled devices connect to port",
    );
    assertEquals(await world.tree(), installed);
    const config = world.device("/etc/harmony-control/nats-1/nats.conf");
    // As after unpacking a backup.
    await Deno.utime(config, 86_400, 86_400);
    const { out } = await world.live([...control, "--port", "4223", "--allow-lockout"]);
    assertMatch(out, /Note: .* logins of 1970-01-02.*\nNote: warning: enrolled devices .*\nNote: a new backup/);
    assertStringIncludes(await Deno.readTextFile(config), ":4223");

    const unit = "/etc/systemd/system/fleet-dashboard.service";
    assert(!(unit in installed));
    await Deno.copyFile(`${release}/systemd/fleet-dashboard.service`, world.device(unit));
    assertStringIncludes((await world.live([...control, "--help-desk"])).out, "the user fleet-dashboard");
    assertStringIncludes(await Deno.readTextFile(config), "helpdesk@fleet");
    assertStringIncludes((await world.live(control)).out, "Nothing to change");
    await world.live([...control, "--no-help-desk"]);
    assert(!(await Deno.readTextFile(config)).includes("helpdesk@fleet"));
    assertEquals((await world.tree())["/etc/harmony-control/dashboard"], "2750 folder");

    await assertBackupOptions(world, control);
    await assertMountIsRemembered(world, control);
    await runProgram("cp", ["-R", world.device("/etc/harmony-control"), world.path("harmony-control")]);
    const restore = ["--from", release, "--control-plane", "--restore", world.path("backups")];
    await refuses(world, restore, 1, "not a complete backup");
    await Deno.mkdir(world.device("/var/lib/harmony-control/nats-1/jetstream"));
    await writeBackup(world, "whole");
    await refuses(world, restore.with(-1, world.path("whole")), 1, "this server has a fleet's data");

    await world.live([...control, "--uninstall"]);
    assert("/etc/harmony-control/ca/key.pem" in await world.tree());
    await world.live([...control, "--uninstall", "--purge"]);
    const left = Object.keys(await world.tree()).filter((path) =>
      /harmony-control|fleetctl|\.service|\.timer/.test(path)
    );
    assertEquals(left, ["/var/backups/harmony-control"]);
    await assertBackupIsChecked(world, restore);

    assertEquals((await world.live(first)).code, 0);
    await assertFailedRestoreIsSafe(world, ["--from", release, "--control-plane"]);
    await assertOperatorStaysOff(world, ["--from", release, "--control-plane"]);
  }));
