/** What the real apt plans for a subscribed device. apt works in a temporary folder, and only simulates. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { createHash } from "node:crypto";
import { defined } from "../../../contracts/core/defined.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import type { AptPackageManager } from "../../../updater/system_upgrade/apt/apt_package_manager.ts";
import type { UpgradeScope } from "../../../updater/system_upgrade/ports.ts";
import type { UpgradePlan } from "../../../updater/system_upgrade/upgrade_plan.ts";
import { packageManagerIn, runIn, testWithApt } from "./temporary_apt.ts";

const RUNTIME = "harmony-fleet-runtime";
const UPDATER = "harmony-fleet-updater";
const NAMES = [RUNTIME, UPDATER];
const EMPTY_RELEASE = `Date: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n ${
  createHash("sha256").digest("hex")
} 0 Packages\n`;
const NEVER = new AbortController().signal;

function stanza(name: string, version: string, architecture: string): string {
  const relation = name === UPDATER ? `Suggests: ${RUNTIME}` : `Depends: ${UPDATER}`;
  return `Package: ${name}\nVersion: ${version}\nArchitecture: ${architecture}\n${relation}\n`;
}

interface System {
  readonly architecture: string;
  /** The version that dpkg has of both packages. */
  readonly version?: string;
  /** dpkg's state of that version. */
  readonly status?: string;
  /** The packages in the repository. */
  readonly names?: readonly string[];
  readonly preferences?: string;
}

/** Writes a flat repository with version 2 for two architectures, and a system that has it as its only source. */
async function writeSystem(folder: string, system: System): Promise<void> {
  const { architecture, version, status = "install ok installed", names = NAMES, preferences = "" } = system;
  for (const name of ["repository", "etc/apt", "var/lib/apt/lists/partial", "var/cache/apt"]) {
    await Deno.mkdir(`${folder}/${name}`, { recursive: true });
  }
  const offered = ["amd64", "arm64"].flatMap((built) =>
    names.map((name) => `${stanza(name, "2", built)}Filename: ${name}_${built}.deb\nSize: 1\n`)
  );
  const installed = version === undefined
    ? []
    : NAMES.map((name) => `${stanza(name, version, architecture)}Status: ${status}\n`);
  const files = {
    "repository/Packages": offered.join("\n"),
    "status": installed.join("\n"),
    "etc/apt/sources.list": `deb [trusted=yes] copy:${folder}/repository ./\n`,
    "etc/apt/preferences": preferences,
    "apt.conf": `Dir "${folder}/"; Dir::State::status "${folder}/status";
      APT::Architecture "${architecture}"; APT::Architectures { "${architecture}"; };`,
  };
  for (const [name, text] of Object.entries(files)) await Deno.writeTextFile(`${folder}/${name}`, text);
}

async function subscribedDisk(): Promise<MemoryFileSystem> {
  const disk = new MemoryFileSystem();
  for (const path of ["/etc/apt/sources.list.d/harmony-fleet.sources", "/usr/lib/harmony-fleet/deno"]) {
    await disk.makeDirectory(path.slice(0, path.lastIndexOf("/")), 0o755);
    await replaceFile(disk, path, new Uint8Array(1), { mode: 0o644 });
  }
  return disk;
}

/** Asks the updater's package manager about the system that `write` puts into a folder. */
async function askApt<T>(
  write: (folder: string) => Promise<void>,
  ask: (apt: AptPackageManager, folder: string) => Promise<T>,
) {
  const folder = await Deno.makeTempDir({ prefix: "fleet-packages-" });
  try {
    await write(folder);
    const update = await runIn(folder, ["apt-get", "update"]);
    assert(update.succeeded, update.lines.join("\n"));
    return await ask(packageManagerIn(folder, await subscribedDisk()), folder);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

/** The plans of a full and a partial upgrade. */
function simulateBoth(write: (folder: string) => Promise<void>): Promise<UpgradePlan[]> {
  return askApt(write, async (packages) => {
    const plans = [];
    for (const isPartial of [false, true]) {
      const result = await packages.simulate(NEVER, { isPartial });
      assert(result.ok, JSON.stringify(result));
      plans.push(result.value.plan);
    }
    return plans;
  });
}

/** The packages that a full and a partial upgrade would install, upgrade and remove. A foreign one is `NAME:ARCH`. */
async function plansOn(system: System): Promise<string[][][]> {
  const plans = await simulateBoth((folder) => writeSystem(folder, system));
  return plans.map(({ installed, upgraded, removed }) =>
    [installed, upgraded, removed].map((list) => list.map(({ name }) => name).sort())
  );
}

for (const architecture of ["amd64", "arm64"]) {
  testWithApt(
    `an ${architecture} device takes only its own packages from a repository for two architectures`,
    async () => {
      assertEquals(await plansOn({ architecture }), Array(2).fill([NAMES, [], []]));
      assertEquals(await plansOn({ architecture, version: "1" }), Array(2).fill([[], NAMES, []]));
      assertEquals(await plansOn({ architecture, version: "2" }), Array(2).fill([[], [], []]));
    },
  );
}

testWithApt("a 32-bit system on a 64-bit kernel upgrades without the packages for that kernel", async () => {
  assertEquals(await plansOn({ architecture: "armhf" }), Array(2).fill([[], [], []]));
});

testWithApt("an upgrade leaves out a package that apt knows by name, but cannot install", async () => {
  const architecture = "amd64";
  const onlyUpdater = Array(2).fill([[UPDATER], [], []]);
  assertEquals(await plansOn({ architecture, names: [UPDATER] }), onlyUpdater);
  const removed = { architecture, version: "2", status: "deinstall ok config-files" };
  assertEquals(await plansOn({ ...removed, names: [UPDATER] }), onlyUpdater);
  const preferences = `Package: ${RUNTIME}\nPin: version *\nPin-Priority: -1\n`;
  assertEquals(await plansOn({ architecture, preferences }), onlyUpdater);
});

/** The versions of the settings package on the device, in the fleet's repository and in another source. */
interface SettingsVersions {
  readonly installed?: string;
  readonly fleet?: string;
  readonly other?: string;
  readonly selection?: "install" | "hold";
  /** What the fleet's version depends on. */
  readonly depends?: string;
  readonly preferences?: string;
}

async function writeSettings(folder: string, versions: SettingsVersions): Promise<void> {
  const { installed, fleet, other, selection = "install", depends, preferences = "" } = versions;
  const entry = (version: string | undefined, fields: string) =>
    version === undefined ? "" : `Package: harmony-fleet-settings\nVersion: ${version}\nArchitecture: all\n${fields}\n`;
  await writeSystem(folder, { architecture: "amd64", preferences });
  for (const name of ["fleet", "etc/apt/sources.list.d"]) await Deno.mkdir(`${folder}/${name}`);
  const files = {
    "status": entry(installed, `Status: ${selection} ok installed`),
    "fleet/Packages": entry(fleet, `${depends ? `Depends: ${depends}\n` : ""}Filename: own.deb\nSize: 1`),
    "repository/Packages": entry(other, "Filename: other.deb\nSize: 2"),
    "etc/apt/sources.list.d/harmony-fleet.sources":
      `Types: deb\nURIs: copy:${folder}/fleet\nSuites: ./\nTrusted: yes\n`,
  };
  for (const [name, text] of Object.entries(files)) await Deno.writeTextFile(`${folder}/${name}`, text);
}

/** Refreshes the index, which must skip one source, and returns the scope of the task's later steps. */
async function refreshWithoutOne(apt: AptPackageManager): Promise<UpgradeScope> {
  const refreshed = await apt.refresh(NEVER);
  assert(refreshed.ok && refreshed.value.skippedSources?.length === 1, JSON.stringify(refreshed));
  return defined({ isPartial: true, skippedRepository: refreshed.value.skippedRepository });
}

/** The versions that a run of apt would install. Null if apt refuses the run. */
async function plannedVersions(apt: AptPackageManager, scope: UpgradeScope) {
  const result = await apt.simulate(NEVER, scope);
  return result.ok ? [...result.value.plan.installed, ...result.value.plan.upgraded].map(({ to }) => to) : null;
}

testWithApt("the settings come from the fleet's repository and from no other, and never with the patches", async () => {
  const cases: [SettingsVersions, string[]][] = [
    [{ fleet: "2" }, ["2"]],
    [{ other: "9" }, []],
    [{ fleet: "2", other: "9" }, ["2"]],
    [{ installed: "1", fleet: "2" }, ["2"]],
    [{ installed: "1", fleet: "2", other: "9" }, ["2"]],
    [{ installed: "3", fleet: "2", other: "9" }, []],
    [{ installed: "1", fleet: "2", selection: "hold" }, []],
    [{ installed: "1", fleet: "2", other: "9", selection: "hold" }, []],
    [{ fleet: "2", depends: "typo" }, []],
    [{ installed: "1", fleet: "2", depends: "typo" }, []],
    [{ installed: "1", fleet: "2", other: "9", depends: "typo" }, []],
  ];
  for (const [versions, expected] of cases) {
    await askApt((folder) => writeSettings(folder, versions), async (apt) => {
      const settingsVersion = await apt.settings.wantedVersion(NEVER, {});
      for (const isPartial of [false, true]) {
        const own = settingsVersion === undefined
          ? []
          : await plannedVersions(apt, { isPartial, settingsVersion }) ?? [];
        assertEquals([own, await plannedVersions(apt, { isPartial })], [expected, []], JSON.stringify(versions));
      }
    });
  }
});

testWithApt("settings that the fleet offers but the device lacks are missing, unless root holds them", async () => {
  const unmet = /^settings 2 were not installed: harmony-fleet-settings : Depends: typo but it is not installable$/;
  const preferences = "Package: harmony-fleet-settings\nPin: version 2\nPin-Priority: -1\n";
  const cases: [SettingsVersions, RegExp][] = [
    [{ fleet: "2", depends: "typo" }, unmet],
    [{ installed: "1", fleet: "2", depends: "typo" }, unmet],
    [{ installed: "1", fleet: "2", preferences }, /^settings 2 were not installed: apt kept them back/],
    [{ installed: "1", fleet: "2", depends: "typo", selection: "hold" }, /^none$/],
    [{ installed: "2", fleet: "2", other: "9" }, /^none$/],
    [{ installed: "3", fleet: "2" }, /^none$/],
    [{ other: "9" }, /^none$/],
  ];
  for (const [versions, expected] of cases) {
    const missing = await askApt((folder) => writeSettings(folder, versions), (apt) => apt.missingSettings(NEVER));
    assertMatch(missing ?? "none", expected, JSON.stringify(versions));
  }
});

testWithApt(
  "the first settings arrive despite a default release, and a query that fails counts them as missing",
  async () => {
    await askApt((folder) => writeSettings(folder, { fleet: "2", other: "1" }), async (apt, folder) => {
      await Deno.writeTextFile(`${folder}/repository/Release`, "Suite: stable\n");
      await Deno.writeTextFile(`${folder}/etc/apt/apt.conf`, 'APT::Default-Release "stable";');
      assert((await apt.refresh(NEVER)).ok);
      assertEquals(await apt.settings.wantedVersion(NEVER, {}), "2");
      assertEquals(await plannedVersions(apt, { settingsVersion: "2" }), ["2"]);
      await Deno.writeTextFile(`${folder}/etc/apt/sources.list.d/harmony-fleet.sources`, "Types: typo\n");
      assertEquals(await apt.settings.wantedVersion(NEVER, {}), undefined);
      assertMatch(await apt.missingSettings(NEVER) ?? "", /^apt could not look up the latest settings: .*typo/);
    });
  },
);

testWithApt(
  "only the repository's latest version counts as offered, or any if apt has skipped the repository",
  async () => {
    for (const [fleet, expected] of [["7", true], ["8", false], ["6", false], [undefined, false]] as const) {
      const versions = defined({ installed: "7", fleet, other: "7", selection: "hold" } as const);
      await askApt((folder) => writeSettings(folder, versions), async (apt, folder) => {
        assertEquals(await apt.settings.mayOffer("7", NEVER, {}), expected, fleet);
        await Deno.remove(`${folder}/fleet`, { recursive: true });
        assert(await apt.settings.mayOffer("7", NEVER, await refreshWithoutOne(apt)), fleet);
      });
    }
  },
);

testWithApt("a device that skips the fleet's repository may lack the latest settings, or the first", async () => {
  const skipped = /^apt skipped the fleet's repository copy:\S+\/fleet \.\/; .* install.sh --apt-repository none$/;
  const cases: [SettingsVersions, string, RegExp][] = [
    [{ installed: "1", fleet: "2", other: "1" }, "fleet", skipped],
    [{ installed: "1", fleet: "2", other: "1", selection: "hold" }, "fleet", /^none$/],
    [{ fleet: "2", other: "1" }, "fleet", skipped],
    [{ other: "1" }, "fleet", skipped],
    [{ installed: "1", fleet: "1", other: "1" }, "repository", /^none$/],
    [{ other: "1" }, "repository", /^none$/],
  ];
  for (const [versions, gone, expected] of cases) {
    const missing = await askApt((folder) => writeSettings(folder, versions), async (apt, folder) => {
      // With a Release file that lists an empty index, apt does not fetch that index.
      if (versions.fleet === undefined) await Deno.writeTextFile(`${folder}/fleet/Release`, EMPTY_RELEASE);
      assert((await apt.refresh(NEVER)).ok);
      await Deno.remove(`${folder}/${gone}`, { recursive: true });
      return await apt.missingSettings(NEVER, await refreshWithoutOne(apt));
    });
    assertMatch(missing ?? "none", expected, JSON.stringify(versions));
  }
});

const LOGIN_ADVICE = /; give the device its login with install.sh --apt-login-file FILE, or unsubscribe/;
for (const [status, advice] of [[401, LOGIN_ADVICE], [403, LOGIN_ADVICE], [404, /; repair it, or/]] as const) {
  testWithApt(`an only source that answers ${status} is never blamed for its signature`, async () => {
    await using server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      () => new Response("no", { status }),
    );
    const url = `http://127.0.0.1:${server.addr.port}/closed`;
    await askApt((folder) => writeSettings(folder, { installed: "1", fleet: "1" }), async (apt, folder) => {
      await Deno.remove(`${folder}/etc/apt/sources.list`);
      const source = `Types: deb\nURIs: ${url}/\nSuites: ./\n`;
      await Deno.writeTextFile(`${folder}/etc/apt/sources.list.d/harmony-fleet.sources`, source);

      const unsubscribed = await packageManagerIn(folder, new MemoryFileSystem()).refresh(NEVER);
      assert(!unsubscribed.ok);
      assertEquals(unsubscribed.failure.reason, "IndexRefreshFailed");
      assertMatch(
        unsubscribed.failure.error,
        status === 404 ? /does not have a Release file/ : new RegExp(`: ${status} `),
      );

      const scope = await refreshWithoutOne(apt);
      assertEquals(await plannedVersions(apt, scope), []);
      const missing = await apt.missingSettings(NEVER, scope) ?? "";
      assert(missing.startsWith(`apt skipped the fleet's repository ${url} ./;`), missing);
      assertMatch(missing, advice);
    });
  });
}
