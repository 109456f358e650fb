import { assert, assertEquals } from "@std/assert";
import type { CommandWords } from "../ports.ts";
import { parseKernels, removableKernels } from "../upgrade_plan.ts";
import {
  APT_ENVIRONMENT,
  auditCommand,
  cleanCommand,
  commandName,
  configureCommand,
  dependencyCheckCommand,
  downloadCommand,
  fetchedFilesCommand,
  kernelsCommand,
  listArchivesCommand,
  refreshCommand,
  removeCommand,
  settleCommand,
  simulateCommand,
  unusedCommand,
  upgradeCommand,
  writableCommand,
} from "./apt_commands.ts";
import { parseSimulation } from "./parse_output.ts";

const ALL: readonly CommandWords[] = [
  refreshCommand(),
  simulateCommand(),
  dependencyCheckCommand(),
  listArchivesCommand(),
  downloadCommand(600),
  upgradeCommand(600, true),
  configureCommand(600),
  settleCommand(),
  auditCommand(),
  fetchedFilesCommand("/var/cache/apt/archives"),
  kernelsCommand(),
  unusedCommand(),
  removeCommand(600, ["linux-image-6.1.0-25-amd64"]),
  cleanCommand(),
  writableCommand(),
];

function hasFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}

Deno.test("no command allows what an unattended upgrade must never do", () => {
  for (const words of ALL) {
    for (const word of words) {
      assert(!/^--(?:allow-|force-yes|yes-force|no-allow)|--force-unsafe-io|--trivial-only/.test(word), word);
      assert(!/=(?:true|yes|1)$/.test(word) || !/allow|insecure|force-yes|unauth|purge|automatic/i.test(word), word);
    }
  }
});

Deno.test("no command contains a dollar sequence that systemd would expand", () => {
  for (const words of ALL) for (const word of words) assert(!/\$\{|\$\$/.test(word), word);
});

Deno.test("everything that may configure a package keeps changed configuration files", () => {
  for (const words of [upgradeCommand(600, false), configureCommand(600)]) {
    const line = words.join(" ");
    assert(line.includes("--force-confdef") && line.includes("--force-confold"), line);
  }
  assertEquals(APT_ENVIRONMENT["DEBIAN_FRONTEND"], "noninteractive");
});

Deno.test("a site's apt configuration changes neither apt's output nor whether it acts", () => {
  for (const words of ALL.filter((words) => words.includes("apt-get") && words.includes("-o"))) {
    assertEquals(words.filter((word) => word.startsWith("-q")), ["-q=1"]);
    for (const name of ["Show-Versions", "Download-Only", "Simulate"]) {
      assert(words.includes(`APT::Get::${name}=false`));
    }
  }
});

Deno.test("a refresh fails if any source fails, and an upgrade removes only if the simulation did", () => {
  assert(refreshCommand().includes("--error-on=any"));
  assertEquals([true, false].map((mayRemove) => upgradeCommand(600, mayRemove).includes("--no-remove")), [false, true]);
  assert(upgradeCommand(600, false).includes("DPkg::Lock::Timeout=600"));
});

Deno.test("every step of a partial upgrade keeps back what needs a removal, and asks for the same additions", () => {
  const partial = { isPartial: true, additions: ["site"] };
  for (
    const words of [
      simulateCommand(partial),
      listArchivesCommand(partial),
      downloadCommand(600, partial),
      upgradeCommand(600, false, partial),
    ]
  ) {
    assert(
      words.join(" ").includes("apt-get upgrade --with-new-pkgs --no-remove site:native "),
      words.join(" "),
    );
  }
});

Deno.test("planning, fetching and upgrading repair an interrupted run, but a check only reports", () => {
  for (const words of [simulateCommand(), listArchivesCommand(), downloadCommand(600), upgradeCommand(600, false)]) {
    assertEquals(words.filter((word) => word.includes("Fix-Broken")), ["APT::Get::Fix-Broken=true"]);
  }
  // apt takes the last one.
  assertEquals(dependencyCheckCommand().at(-1), "APT::Get::Fix-Broken=false");
});

/** Runs a command with scripts in the place of programs, and gives its exit code and the lines that those wrote to `$LOG`. */
async function runWith(
  [program, ...args]: CommandWords,
  scripts: Readonly<Record<string, string>>,
): Promise<{ readonly code: number; readonly log: readonly string[] }> {
  const folder = await Deno.makeTempDir();
  try {
    for (const [name, script] of Object.entries(scripts)) {
      await Deno.writeTextFile(`${folder}/${name}`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }
    await Deno.writeTextFile(`${folder}/log`, "");
    const env = { PATH: `${folder}:${APT_ENVIRONMENT["PATH"]}`, LOG: `${folder}/log` };
    const { code } = await new Deno.Command(program, { args, env, stdin: "null", stdout: "null", stderr: "null" })
      .spawn()
      .status;
    return { code, log: (await Deno.readTextFile(env.LOG)).trim().split("\n") };
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

const HELD = "E: Could not get lock /var/cache/apt/archives/lock. It is held by process 7 (apt-get)";
/** Its archives are locked until it has been asked as often as the log says. */
const apt = (busy: number, says: string) =>
  `echo "$1" >>$LOG
case $1 in
  autoclean) if [ "$(grep -c autoclean $LOG)" -le ${busy} ]; then echo "${says}" >&2; exit 100; fi ;;
esac`;

Deno.test("an upgrade waits for the archives lock, which apt itself does not", async () => {
  const run = (seconds: number, busy: number, says = HELD) =>
    runWith(upgradeCommand(seconds, false), { "apt-get": apt(busy, says), sleep: "" });
  assertEquals(await run(600, 0), { code: 0, log: ["autoclean", "full-upgrade"] });
  assertEquals((await run(600, 2)).log, ["autoclean", "autoclean", "autoclean", "full-upgrade"]);
  // Held for too long, or another fault: the upgrade itself says what it is.
  assertEquals((await run(0, 9)).log, ["autoclean", "full-upgrade"]);
  const full = "E: Could not open lock file /var/cache/apt/archives/lock - open (28: No space left on device)";
  assertEquals((await run(600, 9, full)).log, ["autoclean", "full-upgrade"]);
});

Deno.test("a process that a package leaves running does not block the configure step", async () => {
  const dpkg = `echo "$*" >>$LOG
case "$*" in
  *--set-selections*) if [ "$(wc -l <$LOG)" -lt 3 ]; then echo "dpkg: error: dpkg frontend lock was locked by another process with pid 7" >&2; exit 2; fi ;;
  *) /bin/sleep 60 & echo $! >>$LOG ;;
esac`;
  const { code, log } = await runWith(configureCommand(600), { dpkg, sleep: "" });
  // It still runs, or this throws.
  Deno.kill(Number(log.at(-1)), "SIGKILL");
  const configured = "--force-confdef --force-confold --configure -a";
  assertEquals([code, log.slice(0, -1)], [0, [...Array(3).fill("--set-selections"), configured]]);
});

Deno.test("apt refuses to remove a protected package at the last moment, whatever was simulated", async () => {
  const option = upgradeCommand(600, true).find((word) => word.startsWith("DPkg::Pre-Install-Pkgs::=")) ?? "";
  const hook = async (...lines: readonly string[]) => {
    const child = new Deno.Command("sh", {
      args: ["-c", option.replace(/^[^=]*=/, "")],
      stdin: "piped",
      stderr: "piped",
    }).spawn();
    const writer = child.stdin.getWriter();
    await writer.write(new TextEncoder().encode(["VERSION 3", "APT::Architecture=amd64", "", ...lines, ""].join("\n")));
    await writer.close();
    const { code, stderr } = await child.output();
    return [code, new TextDecoder().decode(stderr)];
  };
  const gone = (name: string) => `${name} 1.0 amd64 none > - - none **REMOVE**`;
  const upgraded = "lab-app 1.0 all none < 2.0 all none /var/cache/apt/archives/lab-app_2.0_all.deb";
  assertEquals(await hook(upgraded, gone("lab-old"), "lab-app 1.0 all none < 2.0 all none **CONFIGURE**"), [0, ""]);
  for (const name of ["network-manager", "netplan.io", "linux-image-6.1.0-28-amd64"]) {
    assertEquals(await hook(upgraded, gone(name)), [1, `refused: the upgrade would remove ${name}\n`]);
  }
  // It comes back for another architecture.
  assertEquals(await hook(gone("crun"), "crun - - none < 1.0 arm64 none /var/cache/apt/archives/crun.deb"), [0, ""]);
});

Deno.test("commandName() returns the name that a person would use", () => {
  assertEquals(ALL.map(commandName), [
    "apt-get update",
    "apt-get full-upgrade",
    "apt-get check",
    "apt-get full-upgrade",
    "apt-get full-upgrade",
    "apt-get full-upgrade",
    "dpkg --configure",
    "dpkg --set-selections",
    "dpkg-query --show",
    "find",
    "dpkg-query --show",
    "apt-get autoremove",
    "dpkg --purge",
    "apt-get clean",
    "write test",
  ]);
});

/** Runs a command with `true` in the place of apt, and gives what is left of a folder, as names and sizes. */
async function afterRefresh(files: Readonly<Record<string, string>>): Promise<Record<string, number>> {
  const folder = await Deno.makeTempDir();
  try {
    for (const [name, text] of Object.entries(files)) await Deno.writeTextFile(`${folder}/${name}`, text);
    const [program, ...args] = refreshCommand(folder).map((word) => word === "apt-get" ? "true" : word);
    assertEquals(await new Deno.Command(program ?? "", { args }).output().then(({ code }) => code), 0);
    const left = [...Deno.readDirSync(folder)].map(({ name }) => [name, Deno.statSync(`${folder}/${name}`).size]);
    return Object.fromEntries(left.toSorted());
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

const RELEASE = `Suite: stable
MD5Sum:
 00 9 main/binary-amd64/Packages
SHA256:
 00 4 main/binary-amd64/Packages
 00 4 main/i18n/Translation-en_GB
 00 2 main/binary-amd64/Packages.xz
-----BEGIN PGP SIGNATURE-----
-----END PGP SIGNATURE-----
`;

Deno.test("a refresh deletes index files truncated by a power cut, and nothing else", async () => {
  const whole = {
    "a_dists_stable_InRelease": RELEASE,
    "a_dists_stable_main_binary-amd64_Packages": "four",
    "a_dists_stable_main_i18n_Translation-en%5fGB": "four",
    "b_Packages": "of a source without such a release",
    "lock": "",
  };
  const sizes = Object.fromEntries(Object.entries(whole).map(([name, text]) => [name, text.length]));
  assertEquals(await afterRefresh(whole), sizes);
  for (const name of Object.keys(whole).filter((one) => one.startsWith("a_"))) {
    for (const kept of [0, 3]) {
      const { [name]: _gone, ...others } = sizes;
      assertEquals(await afterRefresh({ ...whole, [name]: RELEASE.slice(0, kept) }), others, `${name}: ${kept} bytes`);
    }
  }
  assertEquals(await afterRefresh({}), {});
});

Deno.test("an audit names unfinished packages and an interrupted dpkg's journal, and no lesser flaws", async () => {
  const database = await Deno.makeTempDir();
  try {
    const audit = async () => {
      const [program, ...args] = auditCommand(database);
      const { code, stdout } = await new Deno.Command(program, { args }).output();
      return [code, new TextDecoder().decode(stdout)];
    };
    const states = {
      "lab-fine": "install ok installed",
      "lab-held": "hold ok installed",
      "lab-gone": "deinstall ok config-files",
      "lab-half": "install ok half-configured",
      "lab-again": "install reinstreq unpacked",
    };
    const status = (names: readonly (keyof typeof states)[]) =>
      names.map((name) => {
        const configured = states[name].endsWith(" installed") ? "" : "Config-Version: 0.9\n";
        return `Package: ${name}\nStatus: ${states[name]}\nMaintainer: lab\nArchitecture: all\nVersion: 1.0\n` +
          `${configured}Description: lab\n`;
      }).join("\n");
    await Deno.mkdir(`${database}/updates`);
    await Deno.mkdir(`${database}/info`);
    // None of them has a list of its files, which `dpkg --audit` would report.
    await Deno.writeTextFile(`${database}/status`, status(["lab-fine", "lab-held", "lab-gone"]));
    assertEquals(await audit(), [0, ""]);
    await Deno.writeTextFile(`${database}/status`, status(["lab-fine", "lab-half", "lab-again"]));
    assertEquals(await audit(), [0, "iURlab-again\niF lab-half\n"]);
    await Deno.writeTextFile(`${database}/status`, status(["lab-fine"]));
    await Deno.writeTextFile(`${database}/updates/tmp.i`, "");
    assertEquals(await audit(), [0, ""]);
    await Deno.writeTextFile(`${database}/updates/0012`, status(["lab-fine"]));
    assertEquals(await audit(), [0, "dpkg was interrupted before it was done\n"]);
    await Deno.writeTextFile(`${database}/status`, "broken");
    assertEquals(await audit(), [2, ""]);
  } finally {
    await Deno.remove(database, { recursive: true });
  }
});

/** Settings of a Debian's apt that say what a kernel is, in a root of the test. */
const APT_CONFIG = (root: string) =>
  `Dir "${root}"; Dir::State::status "${root}/status";
APT { NeverAutoRemove { "^linux-image-[a-z0-9]*$"; }; VersionedKernelPackages { "linux-.*"; ".*-modules"; }; };`;

const APT_GET = "/usr/bin/apt-get";

Deno.test({
  name: `only old kernels are removed among unused packages${hasFile(APT_GET) ? "" : " (skipped: no apt-get here)"}`,
  ignore: !hasFile(APT_GET),
  fn: async () => {
    const root = await Deno.makeTempDir();
    try {
      const status = (name: string, version: string, depends?: string) =>
        `Package: ${name}\nStatus: install ok installed\nMaintainer: lab\nArchitecture: all\nVersion: ${version}\n` +
        `${depends === undefined ? "" : `Depends: ${depends}\n`}Description: lab\n`;
      const image = (patch: number) => `linux-image-6.1.0-${patch}-lab`;
      const patches = [8, 9, 10, 11, 12];
      const packages = [
        ...patches.map((patch) => status(image(patch), `6.1.${100 + patch}-1`)),
        status("linux-image-lab", "6.1.112-1", image(12)),
        status("lab-needs-one", "1", image(9)),
        status("lab-unused", "1"),
      ];
      // Kernels come with the package that needs the latest one; a person has installed the first.
      const automatic = [...patches.slice(1).map(image), "lab-unused"];
      await Deno.mkdir(`${root}/var/lib/apt/lists/partial`, { recursive: true });
      await Deno.writeTextFile(`${root}/apt.conf`, APT_CONFIG(root));
      await Deno.writeTextFile(`${root}/status`, packages.join("\n"));
      await Deno.writeTextFile(
        `${root}/var/lib/apt/extended_states`,
        automatic.map((name) => `Package: ${name}\nArchitecture: all\nAuto-Installed: 1\n`).join("\n"),
      );
      // With this date apt does not ask which kernel runs here.
      const env = { ...APT_ENVIRONMENT, APT_CONFIG: `${root}/apt.conf`, SOURCE_DATE_EPOCH: "1" };
      const [program, ...args] = unusedCommand();
      const { stdout } = await new Deno.Command(program, { args, env }).output();
      const unused = parseSimulation(new TextDecoder().decode(stdout))?.removed.map(({ name }) => name) ?? [];
      assertEquals(unused.toSorted(), ["lab-unused", image(10)]);
      const [lister, ...listing] = kernelsCommand();
      const listed = await new Deno.Command(lister, { args: listing, env: { ...env, DPKG_ADMINDIR: root } }).output();
      const kernels = parseKernels(new TextDecoder().decode(listed.stdout));
      assertEquals([kernels.running, kernels.packages.length], [Deno.osRelease(), patches.length]);
      assertEquals(removableKernels(kernels, unused), [image(10)]);
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  },
});

Deno.test("the write test leaves a full disk to the space check", async () => {
  const folder = await Deno.makeTempDir();
  try {
    const said = async (why: string) => {
      await Deno.writeTextFile(`${folder}/mktemp`, `#!/bin/sh\necho "mktemp: ${why}" >&2; exit 1\n`, { mode: 0o755 });
      const [program, ...args] = writableCommand([folder], "/dev/null");
      const env = { PATH: `${folder}:${APT_ENVIRONMENT["PATH"]}` };
      return new TextDecoder().decode((await new Deno.Command(program, { args, env }).output()).stdout);
    };
    assertEquals([await said("No space left on device"), await said("Read-only file system")], ["", `${folder}\n`]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("the write test reports an in-memory root, as a Raspberry Pi can have", async () => {
  const proc = await Deno.makeTempDir();
  try {
    await Deno.mkdir(`${proc}/self`);
    const said = async (root: string, cmdline = "console=tty1 root=/dev/mmcblk0p2") => {
      await Deno.writeTextFile(`${proc}/self/mounts`, `proc /proc proc rw 0 0\n${root} 0 0\n`);
      await Deno.writeTextFile(`${proc}/cmdline`, `${cmdline}\n`);
      const [program, ...args] = writableCommand([], "/dev/null", proc);
      return new TextDecoder().decode((await new Deno.Command(program, { args }).output()).stdout);
    };
    const overlay = (upper: string) => `overlay / overlay rw,lowerdir=/lower,upperdir=${upper},workdir=/work`;
    const lost = "/ (changes are gone after a reboot)\n";
    assertEquals(await said("/dev/mmcblk0p2 / ext4 rw,noatime"), "");
    assertEquals([await said(overlay(proc)), await said(overlay("/dev/shm"))], ["", lost]);
    // The upper directory exists only in the initramfs.
    assertEquals([await said(overlay("/upper/data")), await said(overlay("/upper/data"), "boot=overlay quiet")], [
      "",
      lost,
    ]);
  } finally {
    await Deno.remove(proc, { recursive: true });
  }
});

Deno.test("the write test names folders that are read-only, and a boot partition that is not mounted", async () => {
  const root = await Deno.makeTempDir();
  try {
    const folder = async (name: string) => {
      await Deno.mkdir(`${root}/${name}`, { recursive: true });
      return `${root}/${name}`;
    };
    const [plain, firmware, commented] = [await folder("usr"), await folder("boot/firmware"), await folder("boot")];
    const fstab = `${root}/fstab`;
    await Deno.writeTextFile(
      fstab,
      [
        "proc\t/proc proc defaults 0 0",
        `PARTUUID=4e639091-01  ${firmware}  vfat  defaults  0  2`,
        `# PARTUUID=4e639091-03  ${commented}  vfat  defaults  0  2`,
        "",
      ].join("\n"),
    );
    // Nobody may make a file in /proc, root neither; it is mounted, as its line says.
    const folders = [plain, firmware, commented, "/proc", `${root}/absent`];
    const [program, ...args] = writableCommand(folders, fstab);
    const { stdout, success } = await new Deno.Command(program, { args }).output();
    assertEquals([success, new TextDecoder().decode(stdout)], [true, `${firmware} (not mounted)\n/proc\n`]);
    assertEquals([...Deno.readDirSync(plain)], []);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});
