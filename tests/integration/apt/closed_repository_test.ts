/** Follows the guide's commands for a repository with a login, with the shipped nginx site, install.sh and the real apt. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { runProgram, tryProgram } from "../../../testing/run_program.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { movedTo, startShippedSite } from "../../../testing/servers/artifacts/shipped_site.ts";
import { firstInstall, InstallSandbox } from "../../e2e/install/install_sandbox.ts";

const nginx = findServer("nginx");
const ignore = nginx === null || ["gpg", "gpg-agent", "apt-ftparchive", "openssl"].some((name) => !findProgram(name));
const skipped = ignore ? " (skipped: needs nginx, gpg, gpg-agent, apt-utils and openssl)" : "";
const PROFILE = "etc/NetworkManager/system-connections/shop.nmconnection";

async function followGuide(world: InstallSandbox): Promise<void> {
  const options = {
    cwd: world.directory,
    env: { GNUPGHOME: world.path("keys"), APT_CONFIG: world.path("apt.conf") },
  };
  const guide = movedTo(world.directory, Deno.readTextFileSync(`${REPOSITORY_ROOT}/docs/guides/settings.md`));
  const section = guide.split("### Ship a password or a key")[1] ?? "";
  const [onServer = "", onDevice = ""] = Array.from(section.matchAll(/```sh\n([^]*?)```/g), ([, commands]) => commands);
  await using site = await startShippedSite(`${nginx}`, world.directory);
  await Deno.mkdir(world.path("etc/nginx"));
  await world.write(world.path("srv/harmony-fleet/1.0.0/VERSION"), "1.0.0");
  await world.write(world.path("settings/control"), "Maintainer: t\nDescription: t\n");
  await world.write(world.path("settings/files", PROFILE), "[wifi-security]\npsk=opens-every-shop\n");
  await world.write(world.device("/var/lib/dpkg/status"), "");
  await world.write(
    world.path("apt.conf"),
    `Dir "${world.root}/"; APT::Sandbox::User "root"; Acquire::Retries "0";
    Acquire::https { CaInfo "${world.path("ca.pem")}"; Proxy "DIRECT"; };`,
  );
  await runProgram("sh", [
    "-euc",
    `ln -s "$0" release; mkdir -m 700 keys; mkdir -p root/etc/apt root/var/lib/apt/lists/partial root/var/cache/apt
    ${onServer} cp srv/harmony-fleet-closed/harmony-fleet.asc .`,
    REPOSITORY_ROOT,
  ], options);

  const setup = ["--root", world.root, ...firstInstall(world, await world.release("1.0.0"))];
  const subscription = onDevice.replace("nats.example.com", site.host).trim().split(" ").slice(1)
    .map((word) => /^(harmony-fleet\.asc|apt-login)$/.test(word) ? world.path(word) : word);
  const fetchSettings = async (...args: string[]) => {
    const installed = await world.run([...setup, ...args]);
    assertEquals([installed.code, installed.err], [0, ""]);
    // apt does not look for the key below its own root.
    const script = `sed -i "s,: /etc,: $PWD/root/etc," root/etc/apt/sources.list.d/*; rm -f ./*.deb
      apt-get update --error-on=any; apt-get download harmony-fleet-settings; dpkg-deb --fsys-tarfile ./*.deb | grep -a ^psk=`;
    const { out, err } = await tryProgram("sh", ["-euc", script], options);
    return installed.out + out + err;
  };
  const password = Deno.readTextFileSync(world.path("apt-login")).trim().replace("devices:", "");
  const fetched = await fetchSettings(...subscription);
  assertStringIncludes(fetched, "psk=opens-every-shop");
  assertEquals(fetched.includes(password), false);

  await world.write(world.path("apt-login"), "devices:mistyped");
  const refused = await fetchSettings("--apt-login-file", world.path("apt-login"));
  assertMatch(refused, /401 +Unauthorized/);
  assertEquals(refused.includes("mistyped"), false);

  const signs = `%40"#$'\\:@`;
  const hash = await runProgram("openssl", ["passwd", "-apr1", signs]);
  await Deno.writeTextFile(world.path("etc/nginx/harmony-fleet.htpasswd"), `second:${hash}`, { append: true });
  await world.write(world.path("apt-login"), `second:${signs}`);
  assertStringIncludes(await fetchSettings("--apt-login-file", world.path("apt-login")), "psk=opens-every-shop");

  using client = Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(world.path("ca.pem"))] });
  for (const [path, status] of [["closed/Packages", 401], ["1.0.0/VERSION", 200]] as const) {
    const response = await fetch(`https://${site.host}/${path}`, { client });
    await response.body?.cancel();
    assertEquals(response.status, status, path);
  }
}

Deno.test(
  `only a device with the login reads the guide's closed repository, and releases stay open${skipped}`,
  { ignore },
  () =>
    InstallSandbox.use(async (world) => {
      try {
        await followGuide(world);
      } finally {
        await tryProgram("gpgconf", ["--homedir", world.path("keys"), "--kill", "all"]);
      }
    }),
);
