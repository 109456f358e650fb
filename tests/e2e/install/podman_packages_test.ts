import { assertEquals, assertStringIncludes } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";

/** Stands in for the apt of Debian 13, with one source that is out of reach. The lab runs the real one. */
const APT_GET = `#!/bin/sh
echo "apt-get $*" | sed 's/ -o .*//' >>"$FAKE_STATE/log"
[ "$1" = install ] && [ -z "$OFFLINE" ] || { echo 'E: Unable to fetch some archives' >&2; exit 100; }
add() { install -D /bin/true "$1"; }
for package; do
  case $package in
    podman) add "$TMPDIR/fakes/podman"; printf 'Package: podman\\nVersion: 5.4.2\\n' >"$FAKE_ROOT/var/lib/dpkg/status" ;;
    uidmap) add "$TMPDIR/fakes/newuidmap" ;;
    catatonit) add "$FAKE_ROOT/usr/libexec/podman/catatonit" ;;
    passt) add "$FAKE_ROOT/usr/bin/pasta" ;;
    aardvark-dns) add "$FAKE_ROOT/usr/lib/podman/aardvark-dns" ;;
  esac
done
`;

Deno.test("--podman installs only the missing packages, and stops early if apt cannot install Podman", () =>
  InstallSandbox.use(async (world) => {
    await world.write(world.device("/usr/bin/apt-get"), APT_GET, 0o755);
    for (const path of ["/var/lib/dpkg/status", "/usr/lib/systemd/user/dbus.socket", "/usr/sbin/nft"]) {
      await world.write(world.device(path), "");
    }
    const options = [...firstInstall(world, await world.release("1.0.0")), "--podman"];
    const aptCalls = async () => (await world.orders()).filter((order) => order.startsWith("apt-get"));

    assertStringIncludes(
      (await world.live([...options, "--dry-run"])).out,
      "would install the packages podman uidmap catatonit\n",
    );
    assertEquals(await aptCalls(), []);

    const offline = await world.live(options, { env: { OFFLINE: "1" } });
    assertStringIncludes(offline.err, "cannot install podman uidmap catatonit: Unable to fetch some archives");
    assertEquals([offline.code, await world.tree(world.device("/etc"))], [1, {}]);

    await world.tell("log", "");
    const { code, err } = await world.live(options);
    assertEquals([code, err], [0, ""]);
    assertEquals((await world.live(options)).code, 0);
    assertEquals(await aptCalls(), [
      "apt-get update",
      "apt-get install --yes --no-remove podman uidmap catatonit",
      "apt-get install --yes --no-remove passt aardvark-dns",
    ]);
  }));
