/**
 * The {@link BootFallback} adapter for a Raspberry Pi: a copy of the boot files in a folder that `os_prefix` selects.
 * `config.txt` names that folder only while the copy is complete and on the disk.
 *
 * The updater's sandbox cannot write to the boot partition, so each write is a small script in a transient unit.
 *
 * The card itself holds the state, so a later run finds an active fallback even if the ledger was renewed.
 *
 * The GPU firmware is not copied. `start_file` could select a copy, but the boot loader chooses among eight such files
 * by model and settings, and a wrong choice does not boot. `bootcode.bin` cannot be redirected at all.
 *
 * A staging folder for apt, mounted over the partition, would not help. Moving its files to the card would need the
 * same protection, and dpkg would call a kernel installed that is not on the card yet.
 *
 * The firmware's `tryboot` would also catch a new kernel that does not work. But it needs a watchdog and recent
 * firmware, and every upgrade would depend on behaviour that only a real Pi can test.
 *
 * A device that cannot have a fallback is still upgraded. Refusing would leave it without security updates for good, to
 * avoid a risk that lasts seconds.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import type { Logger } from "../../../lib/log.ts";
import type { BootFallback, FallbackState, UnitCommand, UpgradeHost } from "../ports.ts";
import { bootBytesFor, type Space } from "../space_rule.ts";
import type { UpgradePlan } from "../upgrade_plan.ts";
import {
  blockRemoval,
  type BootLayout,
  bootLayout,
  type Edit,
  FALLBACK_FOLDER,
  fallbackBlock,
  findBlock,
  type KnownLayout,
  parseSettings,
  remainingRisks,
  type Setting,
  valuesOf,
} from "./boot_layout.ts";

/** Maximum size of `config.txt` or a file that it includes, in bytes: one that explains every option has 50 KiB. */
const BOOT_CONFIG_MAX_BYTES = 256 * 1_024;
/** Maximum number of boot configuration files to read. A distribution's `config.txt` includes two or three others. */
const BOOT_CONFIG_FILES_MAX = 64;
/** Timeout for copying or checking the boot files, in ms: 200 MiB on a card that writes 200 KiB/s. */
const BOOT_COPY_TIMEOUT_MS = 20 * 60_000;

interface PiBootFallbackOptions {
  readonly fs: FileSystem;
  readonly log: Logger;
  readonly command: UnitCommand;
  readonly host: Pick<UpgradeHost, "spaces">;
  /** A prefix for every file path. Empty by default. */
  readonly root?: string;
}

const PARTITION = "/boot/firmware";
const FOLDER = `${PARTITION}/${FALLBACK_FOLDER}`;
const CONFIG = `${PARTITION}/config.txt`;
/** The file that Debian's kernel hook appends to each `config.txt` that it writes. */
const DEBIAN_CONFIG = "/etc/default/raspi-firmware-custom";
const COMPATIBLE = "/sys/firmware/devicetree/base/compatible";

/** The shell scripts that change the boot partition. Each runs in that partition, which is synced afterwards. */
const SCRIPTS = {
  "copy the boot files": `
folder=$1; shift
mkdir "$folder" && cp -R -- "$@" "$folder" || { rm -rf ${FALLBACK_FOLDER}; exit 1; }`,
  "remove the copy of the boot files": `rm -rf ${FALLBACK_FOLDER}`,
  "edit the boot configuration": `
if [ $# -eq 3 ]; then printf %s "$3" | dd of="$1" seek="$2" oflag=seek_bytes conv=notrunc status=none
else truncate --size="$2" "$1"; fi
case $1 in *${DEBIAN_CONFIG}) [ -s "$1" ] || rm "$1"; sync -f "$(dirname "$1")" ;; esac`,
  // Recopies boot files after a torn write. Debian's hook does not sync, so dpkg can record success for a copy that
  // never reached the SD card.
  //
  // A file can also differ from its source because a site's own hook wrote it. So it counts as torn only if the
  // differing bytes are missing or zero. Debian's `vmlinuz-*` and `initrd.img-*` skip that test, because the version in
  // the name identifies the source.
  "repair the boot files": `
torn() {
  if [ ! -f "$2" ] || cmp -s "$1" "$2"; then return 1; fi
  if [ -e "$1" ] && [ "$(stat -c %s "$1")" -gt "$(stat -c %s "$2")" ]; then return 1; fi
  case $1 in vmlinuz-* | initrd.img-*) return 0 ;; esac
  if [ -e "$1" ]; then cmp -l "$1" "$2" 2>/dev/null | awk '$2 != 0 { exit 1 }'; else [ -e "${FALLBACK_FOLDER}/$1" ]; fi
}
while [ $# -gt 0 ]; do
  if torn "$1" "$2"; then cp "$2" "$1"; echo "$1"; fi
  shift 2
done
for name in cmdline.txt *.dtb; do
  if [ ! -s "$name" ] && [ -s "${FALLBACK_FOLDER}/$name" ]; then cp "${FALLBACK_FOLDER}/$name" .; echo "$name"; fi
done`,
} as const;

export class PiBootFallback implements BootFallback {
  readonly #options: PiBootFallbackOptions;
  readonly #root: string;

  constructor(options: PiBootFallbackOptions) {
    this.#options = options;
    this.#root = options.root ?? "";
  }

  async isActive(): Promise<boolean> {
    return await this.#readBlock() !== undefined;
  }

  async risksOf(plan: UpgradePlan): Promise<string[]> {
    const layout = await this.#readLayout();
    return layout === null ? [] : remainingRisks(layout, plan, (await this.#read(COMPATIBLE)).includes("bcm2712"));
  }

  async activate(signal: AbortSignal): Promise<FallbackState> {
    const layout = await this.#readLayout();
    if (layout === null) return { active: false };
    // Never replace an active fallback copy: an interrupted upgrade might have left the originals, in the partition's
    // root directory, half written.
    let block = await this.#exists(FOLDER) ? await this.#readBlock() : undefined;
    if (!block?.includes("os_prefix=")) {
      await this.#remove(signal);
      if (layout.kind === "unknown") return this.#proceedWithoutFallback(layout.why);
      const problem = await this.#spaceProblem(layout);
      if (problem !== undefined) return this.#proceedWithoutFallback(problem);
      await this.#repair(layout, signal);
      await this.#run("copy the boot files", [FALLBACK_FOLDER, ...layout.files], signal);
      if (layout.doubled.length > 0) {
        await this.#run("copy the boot files", [`${FALLBACK_FOLDER}/${FALLBACK_FOLDER}`, ...layout.doubled], signal);
      }
      block = fallbackBlock(layout.lines);
    }
    for (const path of layout.kind === "debian" ? [DEBIAN_CONFIG, CONFIG] : [CONFIG]) {
      const text = await this.#read(path);
      if (findBlock(text) === undefined) await this.#edit(path, { offset: text.length, text: block }, signal);
    }
    this.#options.log.info("booting from the fallback while packages change", { folder: FOLDER });
    return { active: true };
  }

  async release(signal: AbortSignal): Promise<void> {
    const layout = await this.isActive() ? await this.#readLayout() : null;
    if (layout !== null && layout.kind !== "unknown") await this.#repair(layout, signal);
    await this.#remove(signal);
  }

  async #repair({ sources }: KnownLayout, signal: AbortSignal): Promise<void> {
    const pairs = sources.flatMap(([name, path]) => [name, this.#root + path]);
    const files = await this.#run("repair the boot files", pairs, signal);
    if (files.length > 0) this.#options.log.warn("incomplete boot files copied again", { files });
  }

  #proceedWithoutFallback(why: string): FallbackState {
    this.#options.log.warn("upgrading without a boot fallback", { problem: why });
    return { active: false, risk: `no fallback: ${why}` };
  }

  async #remove(signal: AbortSignal): Promise<void> {
    for (const path of [DEBIAN_CONFIG, CONFIG]) {
      const edit = blockRemoval(await this.#read(path));
      if (edit !== undefined) await this.#edit(path, edit, signal);
    }
    if (await this.#exists(FOLDER)) await this.#run("remove the copy of the boot files", [], signal);
  }

  async #readBlock(): Promise<string | undefined> {
    return findBlock(await this.#read(CONFIG)) ?? findBlock(await this.#read(DEBIAN_CONFIG));
  }

  /** Works out which files this Raspberry Pi boots from. Returns null on any other machine. */
  async #readLayout(): Promise<BootLayout | null> {
    const installed = await this.#list("/boot");
    // Some PCs have the firmware package too, but no partition for it.
    if (await this.#exists(CONFIG) && await this.#readPartition() !== undefined) {
      const config = await this.#read(CONFIG);
      const configBytes = config.length - (findBlock(config)?.length ?? 0);
      return bootLayout({
        settings: await this.#readSettings(),
        configBytes,
        names: await this.#list(PARTITION),
        installed,
      });
    }
    const isOld = installed.includes("config.txt") && installed.some((name) => /^start.*\.elf$/.test(name));
    return isOld ? { kind: "unknown", why: "the boot partition is /boot, as before Raspberry Pi OS 12" } : null;
  }

  async #readSettings(): Promise<Setting[]> {
    let settings: Setting[] = [];
    const files = new Set(["config.txt"]);
    for (const file of files) {
      const own = parseSettings(await this.#read(`${PARTITION}/${file}`));
      for (const name of valuesOf(own, "include")) if (files.size < BOOT_CONFIG_FILES_MAX) files.add(name);
      settings = settings.concat(own);
    }
    return settings;
  }

  async #readPartition(): Promise<Space | undefined> {
    const spaces = await this.#options.host.spaces();
    const parent = spaces.find(({ path }) => path === "/boot");
    return spaces.find(({ path, device }) => path === PARTITION && device !== parent?.device);
  }

  /**
   * Returns a message if the boot partition cannot hold both the fallback copy and new kernels. This system upgrade
   * needs the space for the kernels, or a later one does if this one is interrupted.
   */
  async #spaceProblem({ files, doubled, kernels }: KnownLayout): Promise<string | undefined> {
    const { boot, freeBytes = 0 } = await this.#readPartition() ?? {};
    const neededBytes = await this.#sizeOf(PARTITION, [...files, ...doubled]) +
      (boot === undefined ? 0 : bootBytesFor(boot, kernels));
    return freeBytes < neededBytes ? `${PARTITION} has ${freeBytes} bytes free and needs ${neededBytes}` : undefined;
  }

  async #sizeOf(folder: string, names: readonly string[]): Promise<number> {
    let bytes = 0;
    for (const path of names.map((name) => `${folder}/${name}`)) {
      const info = await this.#options.fs.stat(this.#root + path);
      bytes += info?.kind === "directory" ? await this.#sizeOf(path, await this.#list(path)) : info?.sizeBytes ?? 0;
    }
    return bytes;
  }

  async #edit(path: string, { offset, text }: Edit, signal: AbortSignal): Promise<void> {
    const args = [this.#root + path, `${offset}`, ...(text === undefined ? [] : [text])];
    await this.#run("edit the boot configuration", args, signal);
  }

  /** Runs one of the shell scripts in `SCRIPTS` on the boot partition, and returns the lines of its stdout. */
  async #run(what: keyof typeof SCRIPTS, args: readonly string[], signal: AbortSignal): Promise<string[]> {
    // systemd counts a unit that a shutdown has stopped as a success, so the script confirms that it got to its end.
    const script = `set -e; cd "$1"; shift\n${SCRIPTS[what]}\nsync -f .; echo done`;
    const words = ["sh", "-c", script, what, this.#root + PARTITION, ...args] as const;
    const run = await this.#options.command(words, BOOT_COPY_TIMEOUT_MS, signal);
    const lines = run.stdout.trimEnd().split("\n");
    if (run.succeeded && lines.pop() === "done") return lines;
    const hasFailed = run.timedOut === true || (run.exitCode ?? 0) !== 0;
    const why = run.timedOut === true ? `not done after ${BOOT_COPY_TIMEOUT_MS} ms` : run.lines.at(-1) ?? "stopped";
    throw new FleetError(`Cannot ${what} in ${PARTITION}: ${why}`, { code: hasFailed ? "E_FS_EIO" : "E_FS_EINTR" });
  }

  async #read(path: string): Promise<string> {
    const bytes = await this.#options.fs.readFile(this.#root + path, BOOT_CONFIG_MAX_BYTES);
    return bytes === null ? "" : new TextDecoder("latin1").decode(bytes);
  }

  #list(path: string): Promise<string[]> {
    return this.#options.fs.list(this.#root + path);
  }

  async #exists(path: string): Promise<boolean> {
    return await this.#options.fs.stat(this.#root + path) !== null;
  }
}
