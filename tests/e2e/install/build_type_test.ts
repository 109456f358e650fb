import { assert, assertEquals, assertFalse, assertMatch, assertStringIncludes } from "@std/assert";
import { LARGE_PAGES_MARK } from "../../../build/large_pages.ts";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { AGENT_LINK, JOURNAL, LIBRARY, link, UPDATER_LINK } from "./installed_device.ts";

const PI_4 = { env: { FAKE_MACHINE: "aarch64" } };
const PI_5 = { env: { FAKE_MACHINE: "aarch64", FAKE_PAGESIZE: "16384" } };
const WARNING = "Warning: this release was not built for 16 KiB pages";
const CRASH = '[ "$(getconf PAGESIZE)" = 4096 ] || { ulimit -c 0; kill -SEGV $$; }\n';

/** A release with both build types. Unless it is padded, its compiled programs crash with large pages. */
async function armRelease(
  world: InstallSandbox,
  version: string,
  { padded = true, deno = true } = {},
): Promise<string> {
  const release = await world.release(version, ["aarch64", "script"]);
  for (const name of ["fleet-agent", "fleet-updater"]) {
    const path = `${release}/bin/aarch64/${name}`;
    // Without a leading #!, install.sh takes it for compiled, and a shell still runs it.
    await world.write(path, (padded ? "\n" : CRASH) + await Deno.readTextFile(path));
  }
  if (padded) await world.write(`${release}/${LARGE_PAGES_MARK.path}`, LARGE_PAGES_MARK.text);
  if (deno) await world.write(`${release}/runtime/aarch64/deno`, "#!/bin/sh\necho deno 2.9.6\n");
  await world.sign(release);
  return release;
}

async function assertInstalls(world: InstallSandbox, args: string[], machine: typeof PI_4, form: string) {
  const { code, err, out } = await world.live(args, machine);
  assertEquals([code, err], [0, ""]);
  for (const path of [AGENT_LINK, UPDATER_LINK]) {
    assertStringIncludes(await Deno.readTextFile(world.device(await link(world, path))), `(${form})`);
  }
  return out;
}

Deno.test("install.sh chooses compiled programs that run with 16 KiB pages", () =>
  InstallSandbox.use(async (world) => {
    const out = await assertInstalls(world, firstInstall(world, await armRelease(world, "1.0.0")), PI_5, "compiled");
    assertFalse(out.includes(WARNING));
    assertFalse(`${LIBRARY}/deno` in await world.tree());
  }));

Deno.test("install.sh falls back to scripts after a crash, and keeps them until it is told otherwise", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await armRelease(world, "1.0.0", { padded: false }));
    const before = await world.tree();
    const fallback = /does not run on this machine: .*Segmentation fault.*\nUsing the script build/;
    for (const shell of ["sh", "bash"]) {
      assertMatch((await world.live([...args, "--dry-run"], { ...PI_5, shell })).out, fallback);
    }
    assertEquals(await world.tree(), before);
    assertMatch(await assertInstalls(world, args, PI_5, "script"), fallback);
    assertStringIncludes(await assertInstalls(world, args, PI_4, "script"), "Nothing to change");
    const next = async (version: string) => ["--from", await armRelease(world, version), "--switch-agent"];
    await assertInstalls(world, await next("1.1.0"), PI_5, "script");
    await assertInstalls(world, [...await next("1.2.0"), "--form=compiled"], PI_5, "compiled");
  }));

Deno.test("install.sh does not fall back without a Deno, against --form, or from a damaged download", () =>
  InstallSandbox.use(async (world) => {
    const refused = async (release: string, message: RegExp, ...options: string[]) => {
      const { code, err } = await world.live([...firstInstall(world, release), ...options], PI_5);
      assertMatch(err, message);
      assertEquals([code, await world.tree(world.device(LIBRARY))], [1, {}]);
    };
    await refused(
      await armRelease(world, "1.0.0", { padded: false, deno: false }),
      /^install.sh: cannot run fleet-updater 1.0.0 on this machine: .*Segmentation fault.*--deno FILE\n$/,
    );
    const release = await armRelease(world, "1.1.0", { padded: false });
    await refused(release, /cannot run fleet-updater 1.1.0 on this machine/, "--form=compiled");
    await world.write(`${release}/bin/aarch64/fleet-updater`, `touch ${world.device(LIBRARY)}/ran\n`);
    await refused(release, /does not match SHA256SUMS/);
    await refused(release, /does not match SHA256SUMS/, "--dry-run");
  }));

Deno.test("install.sh warns that a card may not survive a move to 16 KiB pages, and repairs one that moved", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await armRelease(world, "1.0.0", { padded: false }));
    assertStringIncludes(await assertInstalls(world, args, PI_4, "compiled"), WARNING);
    await world.write(world.device(JOURNAL), "{}");
    await assertInstalls(world, ["--from", await armRelease(world, "1.1.0"), "--switch-agent"], PI_5, "compiled");
    assertEquals(await link(world, AGENT_LINK), `${LIBRARY}/fleet-agent-v1.1.0`);
  }));

Deno.test("install.sh does not mistake a noexec temporary directory for a crash", () =>
  InstallSandbox.use(async (world) => {
    // Mounting needs root, so files there just never become executable.
    const chmod = '#!/bin/sh\ncase $2 in "$TMPDIR"/tmp.*) set -- 644 "$2" ;; esac\nexec /bin/chmod "$@"\n';
    await world.write(world.path("fakes/chmod"), chmod, 0o755);
    const args = firstInstall(world, await armRelease(world, "1.0.0"));
    assertMatch((await world.live([...args, "--dry-run"], PI_5)).out, /mounted noexec\nUsing the compiled build/);
    await assertInstalls(world, args, PI_5, "compiled");
  }));

Deno.test("install.sh gives an aarch64 image scripts if it can, and otherwise only padded programs", () =>
  InstallSandbox.use(async (world) => {
    const prepare = (release: string, ...options: string[]) =>
      world.run([...firstInstall(world, release), "--root", world.root, "--arch=aarch64", "--dry-run", ...options]);
    assertStringIncludes((await prepare(await armRelease(world, "1.0.0"))).out, "Using the script build");
    const padded = await armRelease(world, "1.1.0", { deno: false });
    assertStringIncludes((await prepare(padded)).out, "Using the compiled build");
    const unpadded = await armRelease(world, "1.2.0", { padded: false, deno: false });
    assertEquals((await prepare(unpadded)).code, 1);
    assert((await prepare(unpadded, "--form=compiled")).out.includes(WARNING));
  }));
