/** Which devices get the upgrade trial without asking. `killed_test.ts` shows that no interruption changes that. */
import { assertEquals } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";

const MARK = "/etc/harmony-fleet/upgrade-trial";
const BY_DEFAULT = "644 default\n";
const REQUESTED = "644 ";

type Install = (...options: string[]) => Promise<string | undefined>;

/** Declares a test for a running device, and one for an image. `install` returns the mark that the run leaves. */
function testBoth(title: string, fn: (install: Install, world: InstallSandbox) => Promise<void>): void {
  for (const target of ["a device", "an image"]) {
    Deno.test(`on ${target}, ${title}`, () =>
      InstallSandbox.use(async (world) => {
        const setup = firstInstall(world, await world.release("1.0.0"));
        await fn(async (...options) => {
          const args = options.includes("--uninstall") ? options : [...setup, ...options];
          const { code, err } =
            await (target === "a device" ? world.live(args) : world.run(["--root", world.root, ...args]));
          assertEquals(code, 0, err);
          return (await world.tree())[MARK];
        }, world);
      }));
  }
}

testBoth("a new installation has the upgrade trial, and later ones keep root's choice", async (install) => {
  assertEquals([await install("--dry-run"), await install(), await install()], [undefined, BY_DEFAULT, BY_DEFAULT]);
  assertEquals([await install("--upgrade-trial"), await install()], [REQUESTED, REQUESTED]);
  assertEquals([await install("--no-upgrade-trial"), await install()], [undefined, undefined]);
});

testBoth("the upgrade trial stays off after --uninstall, but not after --purge", async (install, world) => {
  assertEquals(await install("--no-upgrade-trial"), undefined);
  await world.write(world.device("/var/lib/harmony-fleet/agent/stored-by-the-agent"), "");
  await install("--uninstall");
  assertEquals(await install(), undefined);
  await install("--uninstall", "--purge");
  assertEquals(await install(), BY_DEFAULT);
});

testBoth("an installation that an earlier release has left unfinished is still new", async (install, world) => {
  await install("--no-upgrade-trial");
  await Deno.remove(world.device("/usr/local/bin/fleet-agent"));
  assertEquals(await install(), BY_DEFAULT);
});
