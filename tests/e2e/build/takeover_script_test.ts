/** The verdicts of `takeover.sh`, moved into a folder and given a fake systemd. The lab runs it with the real one. */
import { assertEquals, assertMatch } from "@std/assert";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { CONTAINER_UNIT_FILES } from "../../../build/container_units.ts";

const ignore = !existsSync("/usr/bin/dpkg");
const skipped = ignore ? " (skipped: needs dpkg)" : "";

const SETUP = `
program() { printf '#!/bin/sh\\n%s\\n' "$2" >"$1"; chmod +x "$1"; }
package=usr/lib/harmony-fleet-updater
mkdir -p bin $package/script usr/share usr/lib/harmony-fleet usr/local/sbin etc/systemd/system run/fleet-updater-takeover
sed -E "s#([= >\\"])/(usr|etc|run|var)/#\\1$PWD/\\2/#g" "$DEPLOY/debian/takeover.sh" >takeover.sh
for to in $package etc/systemd/system; do cp "$DEPLOY"/systemd/fleet-agent.service "$DEPLOY"/systemd/fleet-updater.service $to; done
cp "$DEPLOY"/containers/* $package
program usr/lib/harmony-fleet/fleet-updater-v1.0.0 'exit 64'
ln -s "$PWD/usr/lib/harmony-fleet/fleet-updater-v1.0.0" usr/local/sbin/fleet-updater
echo '{"updaterVersion":"1.1.0","capabilities":["AptFullUpgradeV1"]}' >state
program $package/script/fleet-updater 'cat state'
(cd $package; echo 1.1.0 >VERSION; sha256sum VERSION >SHA256SUMS)
program bin/sync :
install -D /dev/null var/lib/harmony-fleet/home/.config/systemd/user/sockets.target.wants/podman.socket
program bin/id 'echo 999'
program bin/setpriv 'while [ "$1" != env ]; do shift; done; exec "$@"'
program bin/podman 'systemctl ask-podman'
program bin/dpkg-query 'echo Status: install ok installed'
program bin/systemd-notify 'touch ready'
program bin/systemctl 'case $* in '"$FAULT"'
  *ActiveState*) [ -e ready ] && echo active || echo inactive ;;
  *Job*) [ -e ready ] || echo 1 ;;
  "--user daemon-reload") ls run/systemd/user-generators/* etc/systemd/user-generators/* >loaded || : ;;
  *NRestarts*) echo 0 ;;
esac'`;

const BOOT = `
rm -f ready run/fleet-updater-takeover/* run/harmony-fleet/*
for step in try finish; do PATH=$PWD/bin:$PATH FLEET_ROOT=$PWD SOAK_SECONDS=0 sh takeover.sh $step >>log 2>&1 || :; done
readlink usr/local/sbin/fleet-updater | sed 's/.*-v//'
cat run/harmony-fleet/package-problem 2>/dev/null || :
find etc run usr/lib/harmony-fleet usr/share -type f | grep -E 'containers|generators|health|hosts|configure|ping|[.]conf$' | sort`;

/**
 * Returns the selected version, any problem, and the files in service for containers. `fault` is a `case` branch over the
 * arguments of systemctl. `afterwards` is a command whose output comes last, and `before` one that precedes the boot.
 */
function boot(fault = "", afterwards = "", before = ""): string {
  const cwd = Deno.makeTempDirSync();
  try {
    const env = { PATH: "/usr/bin:/bin", DEPLOY: `${REPOSITORY_ROOT}/deploy`, FAULT: fault };
    return execFileSync("sh", ["-euc", `${SETUP}\n${before}\n${BOOT}\n${afterwards}`], { cwd, env, encoding: "utf8" })
      .trim();
  } finally {
    Deno.removeSync(cwd, { recursive: true });
  }
}

/** The installer's list of the containers' files, as pairs of a name in the release and a path without its first slash. */
function installedFiles(): string[][] {
  const script = '. deploy/installer/constants.sh; echo "$CONTAINER_UNITS"';
  const list = execFileSync("sh", ["-euc", script], { cwd: REPOSITORY_ROOT, encoding: "utf8" });
  return list.trim().split("\n").map((entry) => entry.split(":/"));
}

Deno.test("the installer puts exactly those files for containers in place that a release ships", () => {
  assertEquals(installedFiles().map(([name]) => name).sort(), [...CONTAINER_UNIT_FILES].sort());
});

Deno.test(`a sound package takes over, and puts the containers' files where the installer does${skipped}`, {
  ignore,
}, () => {
  const files = installedFiles();
  const compare = files.map(([name, path]) => `cmp $package/${name} ${path} >&2`).join("\n");
  const [version, ...paths] = boot("", compare).split("\n");
  assertEquals([version, paths.sort()], ["1.1.0", files.map(([, path]) => path).sort()]);
});

Deno.test(`containers may ping as soon as a package has taken over${skipped}`, { ignore }, () => {
  const range = "proc/sys/net/ipv4/ping_group_range";
  assertMatch(boot("", `cat ${range}`, `mkdir -p proc/sys/net/ipv4; echo 1 0 >${range}`), /\n999 999$/);
});

Deno.test(`an updater that the unchanged agent cannot use does not take over${skipped}`, { ignore }, () => {
  assertMatch(boot("*ActiveState*agent*) echo activating ;;"), /^1\.0\.0\n.*fleet-agent.service did not start.*$/);
});

Deno.test(`a unit that systemd could not queue at the next boot does not take over${skipped}`, { ignore }, () => {
  assertMatch(boot("start*updater*) exit 5 ;;"), /^1\.0\.0\n.*fleet-updater.service did not start/);
});

Deno.test(`the user's manager ends up with the new generator only after a takeover${skipped}`, { ignore }, () => {
  assertMatch(boot("", "stat -c '%a %n' $(cat loaded)"), /\.json\n755 etc\/systemd\/user-generators\/harmony-fleet$/);
  assertMatch(boot("start*updater*) exit 5 ;;", "wc -l <loaded"), /\n0$/);
});

Deno.test(`a package with which Podman does not start or answer does not take over${skipped}`, { ignore }, () => {
  for (const request of ["*restart?podman*", "ask-podman"]) {
    assertMatch(boot(`${request}) test ! -s loaded ;;`, "wc -l <loaded"), /^1\.0\.0\n.*Podman does not answer.*\n0$/);
  }
});

Deno.test(`the boot's containers start before Podman's files are tested${skipped}`, { ignore }, () => {
  const listUnderTest = `start?user@*) touch manager ;;
    *is-system-running?--wait) test -e manager && find run -path '*/user-generators/*' >under-test ;;`;
  assertMatch(boot(listUnderTest, "wc -l <under-test"), /^1\.1\.0\n.*\n0$/s);
});

Deno.test(`containers that fail to start, or take too long, do not keep a package out${skipped}`, { ignore }, () => {
  assertEquals(boot("*is-system-running*) exit 124 ;;"), boot());
});

Deno.test(`the user's bus is reopened once a refused package's files are gone${skipped}`, { ignore }, () => {
  const fault = `ask-podman) test ! -s loaded || { echo failed >bus; exit 1; } ;;
    *reset-failed) echo closed >bus ;;
    *start?dbus.socket) test ! -s loaded && grep -q closed bus && echo open >bus ;;`;
  assertMatch(boot(fault, "cat bus"), /^1\.0\.0\n.*Podman does not answer.*\nopen$/);
});

Deno.test(`settings that Podman refuses are removed with the package that wrote them${skipped}`, { ignore }, () => {
  const settings = "var/lib/harmony-fleet/home/.config/containers/containers.conf.d/00-harmony-fleet.conf";
  const fault = `ask-podman) test ! -s loaded || install -D /dev/null ${settings}; test ! -e ${settings} ;;`;
  assertMatch(boot(fault, `test ! -e ${settings}`), /^1\.0\.0\n.*Podman does not answer/);
});

Deno.test(`a Podman that stays broken keeps its files, and the updater takes over at the last try${skipped}`, {
  ignore,
}, () => {
  for (const request of ["ask-podman", "start?user@*"]) {
    assertMatch(boot(`${request}) exit 1 ;;`), /^1\.0\.0\n.*not even with the earlier files$/);
  }
  const twoBoots = `(${BOOT}${BOOT}) >/dev/null`;
  assertMatch(boot("ask-podman) exit 125 ;;", "", twoBoots), /^1\.1\.0\n(?!.*(?:generators|health|podman\.service))/s);
});

Deno.test(`a device without Podman gets all files untested${skipped}`, { ignore }, () => {
  assertEquals(boot("*podman*) exit 1 ;;", "", "rm -r var/lib/harmony-fleet/home"), boot());
});

Deno.test(
  `the boot after a power cut removes the settings that the smoke test gave Podman${skipped}`,
  { ignore },
  () => {
    const leftovers = `install -D /dev/null etc/systemd/user-generators/.harmony-next/harmony-fleet
    install -D /dev/null var/lib/harmony-fleet/home/.config/containers/containers.conf.d/00-harmony-fleet.conf
    echo 0.9.0 >$package/VERSION`;
    assertEquals(boot("", "find var -name '*.conf'", leftovers), "1.0.0");
  },
);

Deno.test(`only root can open the takeover's lock, while its other files stay readable${skipped}`, { ignore }, () => {
  assertMatch(boot("", "stat -c %a run/harmony-fleet-setup.lock etc/systemd/user"), /\n600\n755$/);
});
