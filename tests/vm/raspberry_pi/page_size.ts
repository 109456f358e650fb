/**
 * Compiled programs on a kernel with 16 KiB pages.
 *
 * The lab has no base runtime of the pinned Deno, so the proof has two halves. The pinned Deno compiles onto its own CLI,
 * which loads like a base runtime but ignores the added program. The lab's older toolchain compiles an agent that runs.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { compileProgram } from "../../../build/compiled_form.ts";
import { digestOf } from "../../../build/release_folder.ts";
import type { BinaryForm } from "../../../contracts/core/formats.ts";
import type { LabFleet } from "../../lab/lab_fleet.ts";
import { deviceDeno } from "../../../testing/builds/lab_toolchain.ts";
import type { Scenario } from "../../lab/scenario.ts";
import { assertForm } from "../../lab/scenarios/forms.ts";
import { piOf } from "./board.ts";

const SHARE = "/mnt/share";
const WORKING = "release-2.0.0-compiled";
const CRASHING = "release-3.0.0-script";
const UPDATER = "bin/aarch64/fleet-updater";
/** A shell's exit code for a command that died of SIGSEGV. */
const SEGFAULT = "139";

/** Shares `padded`, and a release whose scripts work and whose compiled updater is not padded. */
async function shareStandIns(lab: LabFleet): Promise<void> {
  const { directory } = lab.fleet;
  const base = await deviceDeno("aarch64", () => {});
  const cacheDir = `${directory}/deno-dir`;
  await compileProgram({
    program: "fleet-updater",
    version: "3.0.0",
    arch: "aarch64",
    outPath: `${directory}/share/padded`,
    compiler: { denoPath: Deno.execPath(), baseRuntimes: new Map([["aarch64", base]]), cacheDir },
  });

  await lab.makeRelease({ version: "3.0.0", form: "script" });
  const release = `${directory}/share/${CRASHING}`;
  await Deno.writeTextFile(`${directory}/empty.js`, "");
  const { code, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "compile",
      "--no-config",
      "--target=aarch64-unknown-linux-gnu",
      `--output=${release}/${UPDATER}`,
      "empty.js",
    ],
    cwd: directory,
    env: { DENORT_BIN: base, DENO_DIR: cacheDir },
  }).output();
  assertEquals(code, 0, new TextDecoder().decode(stderr));
  const sha256 = await digestOf(`${release}/${UPDATER}`);
  await Deno.writeTextFile(`${release}/SHA256SUMS`, `${sha256}  ${UPDATER}\n`, { append: true });
  await lab.device.refresh();
}

/** Installs a release without `--form`, and returns the output. */
async function assertChooses(lab: LabFleet, release: string, version: string, form: BinaryForm): Promise<string> {
  const install = `sh ${SHARE}/${release}/install.sh`;
  // A device that runs scripts would keep them.
  await lab.device.sh(`${install} --uninstall`);
  const output = await lab.device.sh(`${install} --deno ${lab.denoCopy}`);
  await assertForm(lab, version, form);
  return output;
}

const pageSize: Scenario = {
  name: "pi-page-size",
  title:
    "with 16 KiB pages only a padded program loads, install.sh chooses the build that runs, and a Pi 4 runs it too",
  async run(lab) {
    const { device } = lab;
    assertEquals(await device.sh("getconf PAGESIZE"), "16384");

    await shareStandIns(lab);
    assertEquals(await device.sh(`${SHARE}/${CRASHING}/${UPDATER} --version || echo $?`), SEGFAULT);
    assertEquals(await device.sh(`NO_COLOR=1 ${SHARE}/padded eval --print '6 * 7'`), "42");
    assertStringIncludes(
      await assertChooses(lab, CRASHING, "3.0.0", "script"),
      "The compiled build does not run on this machine: Segmentation fault",
    );

    await lab.makeRelease({ version: "2.0.0", form: "compiled" });
    await assertChooses(lab, WORKING, "2.0.0", "compiled");

    await device.sh("cd /boot; cp vmlinuz-*-arm64 initrd.img-*-arm64 firmware; sed -i s/-16k// firmware/config.txt");
    piOf(lab).model = "pi4";
    await device.shutDown("reboot");
    await device.boot();
    assertEquals(await device.sh(`getconf PAGESIZE; NO_COLOR=1 ${SHARE}/padded eval --print '6 * 7'`), "4096\n42");
    await lab.agentReady("2.0.0");
  },
};

export const PAGE_SIZE_SCENARIOS: readonly Scenario[] = [pageSize];
