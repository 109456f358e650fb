import { assertEquals, assertStringIncludes } from "@std/assert";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { buildDebianPackages, debianVersion } from "../../../build/debian_packages.ts";

const ignore = !existsSync("/usr/bin/dpkg-deb");
const skipped = ignore ? " (skipped: needs dpkg)" : "";
const sh = (cwd: string, script: string) => execFileSync("sh", ["-euc", script], { cwd, encoding: "utf8" }).trim();

Deno.test(`packages sort like their releases${skipped}`, { ignore }, () => {
  const versions = ["1.2.0-rc.2", "1.2.0-rc.10", "1.2.0", "1.2.1+a-b", "1.10.0-a-b", "1.10.0"].map(debianVersion);
  for (const [index, next] of versions.slice(1).entries()) {
    sh("/", `dpkg --compare-versions ${versions[index]} lt ${next}`);
  }
});

Deno.test(`--deb makes reproducible packages that own nothing in service${skipped}`, { ignore }, async () => {
  const root = await Deno.makeTempDir();
  const folder = `${root}/release`;
  try {
    const build = `'${Deno.execPath()}' run --allow-all build/main.ts fleet-updater --format script --deb`;
    sh(REPOSITORY_ROOT, `umask 077; ${build} --version 1.2.0-rc.1 --out '${folder}'`);
    const [amd64, arm64] = ["amd64", "arm64"].map((arch) => `deb/harmony-fleet-updater_1.2.0~rc.1_${arch}.deb`);
    assertEquals(sh(folder, "grep -o 'deb/.*' SHA256SUMS"), `${amd64}\n${arm64}`);
    assertEquals(sh(folder, `dpkg-deb --field ${arm64} Architecture`), "arm64");
    const listing = `dpkg-deb --contents ${amd64} | grep -v '^drwxr-xr-x root/root' | awk '{ print $1, $6 }'`;
    assertEquals(sh(folder, listing).split("\n"), [
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/SHA256SUMS",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/VERSION",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/allow-ping.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/configure-podman.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/filter-hosts.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/fleet-agent.service",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/fleet-containers-cleanup.service",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/fleet-containers-start.service",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/fleet-containers-stop.service",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/fleet-updater.service",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/health-check.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/hosts-hook.json",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/podman-restart.conf",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/podman-service.conf",
      "-rwxr-xr-x ./usr/lib/harmony-fleet-updater/script/fleet-updater",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/stop-containers.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/takeover.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/user-generator.sh",
      "-rw-r--r-- ./usr/lib/harmony-fleet-updater/user-manager.conf",
      "-rw-r--r-- ./usr/lib/systemd/system/fleet-updater-takeover.service",
      "-rw-r--r-- ./usr/share/doc/harmony-fleet-updater/NEWS.gz",
      "-rw-r--r-- ./usr/share/doc/harmony-fleet-updater/changelog.gz",
      "-rw-r--r-- ./usr/share/doc/harmony-fleet-updater/copyright",
      "-rw-r--r-- ./usr/share/lintian/overrides/harmony-fleet-updater",
      "lrwxrwxrwx ./usr/lib/systemd/system/multi-user.target.wants/fleet-updater-takeover.service",
    ]);

    sh(folder, "mkdir -p runtime/aarch64; echo deno >runtime/aarch64/deno");
    const [, runtime] = await buildDebianPackages({ folder, version: "1.2.0-rc.1", arch: "aarch64" });
    assertStringIncludes(sh(folder, `dpkg-deb --contents ${runtime}`), "./usr/lib/harmony-fleet-runtime/deno");
    sh(folder, "sha256sum --check SHA256SUMS");
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

const hasLintian = existsSync("/usr/bin/lintian");

Deno.test(`lintian finds no errors in the packages${hasLintian ? "" : " (skipped: lintian is not installed)"}`, {
  ignore: !hasLintian,
}, async () => {
  const root = await Deno.makeTempDir();
  try {
    // A small program stands in for Deno, which would take lintian a minute.
    const options = `--format script --arch ${Deno.build.arch} --runtime /bin/true --deb --out '${root}/release'`;
    const build = `'${Deno.execPath()}' run --allow-all build/main.ts fleet-updater ${options}`;
    sh(REPOSITORY_ROOT, `DEBFULLNAME= DEBEMAIL= ${build}`);
    const report = sh(root, "lintian --fail-on none --display-level '>=error' release/deb/*.deb 2>/dev/null");
    assertEquals(report, "");
    assertEquals(sh(root, "ls release/deb | wc -l"), "2");
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});
