import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { PINNED_SERVER_VERSION } from "../../../fleetctl/nats/server_versions.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { controlPlaneRelease, refuses, writeBackup } from "./control_plane_release.ts";
import { InstallSandbox } from "./install_sandbox.ts";

Deno.test("the installer follows no link in a backup or among the keys, but the one that it is given", () =>
  InstallSandbox.use(async (world) => {
    const control = ["--from", await controlPlaneRelease(world, PINNED_SERVER_VERSION), "--control-plane"];
    const install = [...control, "--no-start", "--host=a"];
    const restore = [...control, "--restore", world.path("named")];
    const backup = world.path("backups/2026-01-01");
    await world.live(install);
    await writeBackup(world, "backups/2026-01-01");
    await runProgram("cp", ["-R", world.device("/etc/harmony-control"), `${backup}/keys`]);
    await runProgram("sh", ["-c", "sha256sum ca/key.pem >../keys.sha256"], { cwd: `${backup}/keys` });
    await Deno.symlink(world.path("backups"), world.path("named"));

    await Deno.symlink(world.path("password"), world.device("/etc/harmony-control/operator/linked"));
    assertEquals((await world.live(install)).code, 0);
    assert(!(await world.orders()).some((order) => order.includes("linked")), "no chown follows the link");
    await world.live([...control, "--uninstall", "--purge"]);

    const before = await world.tree();
    for (const name of ["keys/operator/linked", "linked"]) {
      await Deno.symlink(world.path("password"), `${backup}/${name}`);
      await refuses(world, restore, 1, `${backup}: ${name} is a link or a special file`);
      await Deno.remove(`${backup}/${name}`);
    }
    await writeBackup(world, "elsewhere");
    await Deno.symlink(world.path("elsewhere"), world.path("backups/2026-01-02"));
    if (Deno.uid() === 0) await runProgram("chown", ["-R", "65534:65534", backup]);
    const { out } = await world.live([...restore, "--dry-run"]);
    assertStringIncludes(out, `would restore the data of ${backup}\n`);

    await Deno.rename(`${backup}/keys`, world.path("harmony-control"));
    await Deno.symlink(world.path("password"), world.path("harmony-control/operator/linked"));
    await runProgram("tar", ["-C", world.path(""), "-cf", `${backup}/keys.tar`, "harmony-control"]);
    await refuses(world, restore, 1, "operator/linked is a link or a special file");
    assertEquals(await world.tree(), before);
  }));
