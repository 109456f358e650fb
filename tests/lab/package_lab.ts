/**
 * A lab device that gets its updater from a repository. Both are set up with the commands of
 * `docs/guides/upgrading.md`, so that what is proven is the text.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { buildDebianPackages } from "../../build/debian_packages.ts";
import { copyManual } from "../../build/release_folder.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { readPage } from "./guides.ts";
import { type LabFleet, UPDATER } from "./lab_fleet.ts";
import { type Fleetctl, GROUP, runEnd, withOperator } from "./lab_operator.ts";
import { type LabReleaseOptions, makeLabRelease } from "./lab_release.ts";
import { endingWithUs } from "./run_folder.ts";
import { assertSound } from "./scenario.ts";

export const TAKEOVER = "fleet-updater-takeover.service";
/** A takeover can spend two minutes of this on its own timeouts. */
const WAIT_MS = 300_000;

/** The first block of commands under a heading of the manual. */
export function commandsUnder(heading: string, page = "docs/guides/upgrading.md"): string {
  const section = readPage(page).split(`## ${heading}\n`)[1] ?? "";
  const commands = /```sh\n([^`]+)\n```/.exec(section)?.[1];
  assert(commands !== undefined, `no commands under ${heading}`);
  return commands;
}

/** How a release differs from the product. */
export interface PackageChanges extends Partial<Pick<LabReleaseOptions, "form" | "updaterPrelude">> {
  /** A shell script that runs in the release folder before it is packed. */
  readonly edit?: string;
  /** A shell command that is packed as Deno. A real one would add 100 MiB to every run. */
  readonly runtime?: string;
}

export class PackageLab {
  readonly #lab: LabFleet;
  readonly fleetctl: Fleetctl;
  readonly folder: string;
  #runs = 0;

  constructor(lab: LabFleet, fleetctl: Fleetctl) {
    this.#lab = lab;
    this.fleetctl = fleetctl;
    this.folder = `${lab.fleet.directory}/apt`;
  }

  /** Runs a script on the host. gpg's agent ends with it, and has its socket in a private /run. */
  async sh(cwd: string, script: string): Promise<void> {
    const keys = 'mkdir -pm 700 "$1"; mount -t tmpfs lab /run; mkdir /run/key; mount --bind "$1" /run/key';
    const { program, args } = endingWithUs(["sh", "-euc", `${keys}\n${script}`, "sh", `${this.folder}-keys`]);
    const run = await new Deno.Command(program, { args: [...args], cwd, env: { GNUPGHOME: "/run/key" } }).output();
    assert(run.success, new TextDecoder().decode(run.stderr));
  }

  /** Runs commands of the manual on the host, with this repository in place of the manual's. */
  async type(commands: string): Promise<void> {
    await this.sh(this.#lab.fleet.directory, commands.replaceAll("/srv/harmony-fleet/apt", `'${this.folder}'`));
  }

  async publish(version: string, { edit = "", runtime, ...changes }: PackageChanges = {}): Promise<void> {
    const { arch, denoPath } = this.#lab;
    const folder = `${this.folder}-${version}`;
    await makeLabRelease(folder, { version, form: "script", arch, denoPath, ...changes });
    if (runtime !== undefined) {
      await Deno.mkdir(`${folder}/runtime/${arch}`, { recursive: true });
      await Deno.writeTextFile(`${folder}/runtime/${arch}/deno`, `#!/bin/sh\n# ${version}\n${runtime}\n`);
    }
    await this.sh(folder, edit);
    await buildDebianPackages({ folder, version, arch, compression: "none" });
    await this.sh(this.folder, `mv '${folder}'/deb/*.deb .`);
    await this.sign();
    await Deno.remove(folder, { recursive: true });
  }

  /** Writes and signs the index of the packages in the folder. */
  async sign(): Promise<void> {
    await this.type(commandsUnder("Publish a signed repository"));
  }

  async startRun(): Promise<void> {
    await this.fleetctl("task", "run", `run-${++this.#runs}`, "--group", GROUP, "--yes");
  }

  /** Waits for the latest run to end, and returns its phase. */
  async runPhase(): Promise<string | undefined> {
    return (await runEnd(this.#lab, this.fleetctl, `run-${this.#runs}`)).split(" ")[0];
  }

  async reboots(): Promise<void> {
    await this.until("the device to go down", () => !this.#lab.device.isOn);
    await this.#lab.device.boot();
  }

  /** A whole run, after which the device must have the updater of this version. */
  async run(version: string): Promise<void> {
    await this.startRun();
    await this.reboots();
    await this.assertUpdater(version);
    assertEquals(await this.runPhase(), "Complete");
  }

  async until(what: string, condition: () => Promise<boolean> | boolean): Promise<void> {
    await waitUntil(what, condition, WAIT_MS * this.#lab.kind.patience, 300);
  }

  async takeoverEnded(): Promise<boolean> {
    const shown = await this.#lab.device.exec(["systemctl", "show", "-p", "ActiveState", "-p", "Job", TAKEOVER]);
    return /^ActiveState=(inactive|failed)$/m.test(shown.stdout) && /^Job=$/m.test(shown.stdout);
  }

  /** Waits for the takeover to end. This updater must then be selected and serving, and its smoke test gone. */
  async assertUpdater(version: string): Promise<void> {
    const lab = this.#lab;
    const { device } = lab;
    await this.until("the takeover to end", () => this.takeoverEnded());
    assertEquals(await device.sh("readlink /usr/local/sbin/fleet-updater | sed 's/.*updater-v//'"), version);
    await this.until("an idle updater", async () => (await lab.state())?.busy === false);
    const state = await lab.state();
    assertEquals([state?.updaterVersion, state?.ledgerProblem], [version, undefined]);
    assertEquals(await device.property(UPDATER, "FragmentPath"), `/etc/systemd/system/${UPDATER}`);
    assertEquals(await device.sh("find /etc/systemd /usr/local /usr/lib/harmony-fleet -name .harmony-next"), "");
    if (state?.packageProblem !== undefined) await device.sh(`systemctl reset-failed ${TAKEOVER}`);
    await assertSound(lab, await lab.selected());
  }
}

/** Runs a story on a device with updater 1.0.0, whose repository has version 1.0.1 of the packages. */
export async function withSubscription(
  lab: LabFleet,
  first: PackageChanges,
  story: (packages: PackageLab) => Promise<void>,
): Promise<void> {
  await withOperator(lab, async (fleetctl) => {
    const { device, kind: { hostAddress } } = lab;
    const packages = new PackageLab(lab, fleetctl);
    await Deno.mkdir(packages.folder);
    copyManual(`${lab.fleet.directory}/release`);
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, (request) => {
      const name = decodeURIComponent(new URL(request.url).pathname).split("/").at(-1);
      return Deno.readFile(`${packages.folder}/${name}`)
        .then((bytes) => new Response(bytes), () => new Response("", { status: 404 }));
    });
    await packages.publish("1.0.1", first);
    await device.write("/root/harmony-fleet.asc", await Deno.readTextFile(`${packages.folder}/harmony-fleet.asc`));
    await device.sh("rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*");
    const options = commandsUnder("Subscribe a device").replace("sudo release/install.sh ", "")
      .replace("https://apt.example", `http://${hostAddress}:${server.addr.port}`)
      .replace("harmony-fleet.asc", "/root/harmony-fleet.asc");
    const { code, stderr } = await lab.installAgain(options);
    assertEquals(code, 0, stderr);
    await device.sh(`mkdir /etc/systemd/system/${TAKEOVER}.d
      printf '[Service]\\nEnvironment=SOAK_SECONDS=3\\n' >/etc/systemd/system/${TAKEOVER}.d/lab.conf
      sync --file-system /`);
    await story(packages);
  });
}

/** Runs a story on a device that has just installed version 1.0.1 of the packages, and still runs updater 1.0.0. */
export function withPackages(
  lab: LabFleet,
  first: PackageChanges,
  story: (packages: PackageLab) => Promise<void>,
): Promise<void> {
  return withSubscription(lab, first, async (packages) => {
    const { device } = lab;
    const before = await device.property(UPDATER, "InvocationID");
    const runtime = first.runtime === undefined ? "" : "harmony-fleet-runtime";
    await device.sh(`apt-get update && apt-get install --yes harmony-fleet-updater ${runtime} && sync --file-system /`);
    assertEquals(await device.property(UPDATER, "InvocationID"), before, "the package restarted the updater");
    await story(packages);
  });
}
