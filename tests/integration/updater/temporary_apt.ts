/**
 * The real apt, confined to a temporary folder that has its `apt.conf`.
 *
 * @module
 */
import { systemClock } from "../../../lib/deadline.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { APT_ENVIRONMENT, commandName, LISTS } from "../../../updater/system_upgrade/apt/apt_commands.ts";
import { AptPackageManager } from "../../../updater/system_upgrade/apt/apt_package_manager.ts";
import type { CommandWords, UnitCommandRun } from "../../../updater/system_upgrade/ports.ts";

const DPKG_DATABASE = "/var/lib/dpkg";

/** Runs one of the updater's commands on the folder's system. Programs in its `bin/` replace those of the host. */
export async function runIn(folder: string, words: CommandWords): Promise<UnitCommandRun> {
  const args = words.slice(1).map((word) => [LISTS, DPKG_DATABASE].includes(word) ? `${folder}${word}` : word);
  const env = {
    ...APT_ENVIRONMENT,
    PATH: `${folder}/bin:${APT_ENVIRONMENT["PATH"]}`,
    APT_CONFIG: `${folder}/apt.conf`,
    DPKG_ADMINDIR: `${folder}${DPKG_DATABASE}`,
  };
  const output = await new Deno.Command(words[0], { args, env, clearEnv: true }).output();
  const stdout = new TextDecoder().decode(output.stdout);
  const stderr = new TextDecoder().decode(output.stderr);
  const lines = `${stdout}${stderr}`.trim().split("\n");
  return { command: commandName(words), exitCode: output.code, stdout, stderr, lines, succeeded: output.success };
}

/** The updater's package manager for the folder's system. It can refresh and simulate, but starts no unit. */
export function packageManagerIn(folder: string, fs: FileSystem): AptPackageManager {
  return new AptPackageManager({
    fs,
    paths: { systemUpgradeDirectory: "/state/system-upgrade" },
    clock: systemClock,
    bounds: { aptFetchRetryMs: 1 },
    log: silentLogger,
    tool: () => Promise.resolve({ end: "exit", exitCode: 0, stdout: new Uint8Array(), message: "" }),
    command: (words) => runIn(folder, words),
  });
}

export function testWithApt(title: string, fn: () => Promise<void>): void {
  const ignore = findProgram("apt-get") === null;
  Deno.test({ name: ignore ? `${title} (skipped: needs apt-get)` : title, ignore, fn });
}
