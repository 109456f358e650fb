import { assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { controlPlaneRelease, refuses, writeBackup } from "./control_plane_release.ts";
import { InstallSandbox } from "./install_sandbox.ts";

Deno.test("a backup that is too new for the server, or of another fleet, is refused before anything changes", () =>
  InstallSandbox.use(async (world) => {
    const install = ["--from", await controlPlaneRelease(world, "2.10.27"), "--control-plane"];
    assertEquals((await world.live([...install, "--host=a", "--no-start"])).code, 0);
    const restore = [...install, "--restore", world.path("backup")];
    const before = await world.tree();
    await writeBackup(world, "backup", "NATSARC1");
    const refusal = "needs nats-server 2.15 or newer, and this server is 2.10.27; name the release folder's";
    await refuses(world, restore, 1, refusal);
    assertEquals(await world.tree(), before);

    await world.write(world.path("backup/keys/ca/key.pem"), "another key");
    const sums = await runProgram("sha256sum", ["ca/key.pem"], { cwd: world.path("backup/keys") });
    await world.write(world.path("backup/keys.sha256"), sums);
    await refuses(world, restore, 1, "has the keys of another fleet; move that folder away");
    await Deno.mkdir(world.device("/var/lib/harmony-control/nats-1/jetstream"));
    await refuses(world, restore, 1, "has the keys and data of another fleet");
  }));
