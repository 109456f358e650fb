/** Signs a repository with a release folder's scripts and the real gpg, and reads it with the real apt. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { copyManual } from "../../../build/release_folder.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { runProgram, tryProgram } from "../../../testing/run_program.ts";

const ignore = ["gpg", "gpg-agent", "apt-ftparchive"].some((name) => findProgram(name) === null);
const skipped = ignore ? " (skipped: needs gpg, gpg-agent and apt-utils)" : "";

Deno.test(`a repository keeps its first key, and a failed signing leaves it usable${skipped}`, { ignore }, async () => {
  const cwd = await Deno.makeTempDir();
  const SCRIPTS = `${cwd}/release/deploy/apt`;
  const sh = (script: string) =>
    runProgram("sh", ["-euc", script], { cwd, env: { SCRIPTS, APT_CONFIG: `${cwd}/apt.conf` } });
  const build = (version: number) =>
    sh(`echo Version: ${version} >settings/control; "$SCRIPTS/build-settings.sh" settings apt`);
  const sign = (keys: string) =>
    tryProgram(`${SCRIPTS}/sign-repository.sh`, ["apt"], { cwd, env: { GNUPGHOME: `${cwd}/${keys}` } });
  try {
    copyManual(`${cwd}/release`);
    await sh(
      `mkdir -m 700 keys other-keys; mkdir -p settings etc/apt var/lib/apt/lists/partial var/cache/apt; touch status
      echo 'Dir "${cwd}/"; Dir::State::status "${cwd}/status"; APT::Sandbox::User "root";' >apt.conf
      echo 'deb [signed-by=${cwd}/first.asc] copy:${cwd}/apt ./' >etc/apt/sources.list`,
    );
    await build(1);
    assertStringIncludes((await sign("keys")).out, "Created the signing key");
    await sh("cp apt/harmony-fleet.asc first.asc");
    await build(2);
    assertEquals((await sign("keys")).code, 0);

    await build(3);
    assertStringIncludes((await sign("other-keys")).err, "devices accept no other");
    await sh("echo damaged >apt/damaged.deb");
    assertStringIncludes((await sign("keys")).err, "damaged.deb: it is not a Debian package");
    const downloaded = await sh(
      "apt-get -qq update --error-on=any; apt-get -qq download harmony-fleet-settings; ls *.deb",
    );
    assertEquals(downloaded, "harmony-fleet-settings_2_all.deb\n");

    // The source above is that of an earlier installer. With today's, no path has a "./" for an object store to miss.
    const uris = await sh(
      `sed -i 's, \\./$, /,' etc/apt/sources.list; rm *.deb; apt-get -qq update --error-on=any
      apt-get -qq download --print-uris harmony-fleet-settings`,
    );
    assertStringIncludes(uris, `'copy:${cwd}/apt/harmony-fleet-settings_2_all.deb'`);
  } finally {
    await sh('for keys in keys other-keys; do gpgconf --homedir "$PWD/$keys" --kill all; done');
    await Deno.remove(cwd, { recursive: true });
  }
});
