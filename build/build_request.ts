/**
 * The command line of `./dev build`.
 *
 * @module
 */

import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { errorText } from "../contracts/core/errors.ts";
import { type Architecture, ARCHITECTURES, version as versionText } from "../contracts/core/formats.ts";
import { isProgramName, type ProgramName, PROGRAMS } from "./programs.ts";
import type { BuildForm } from "./stamp_bundle.ts";

/** Where the deno that runs scripts stands on a device. */
export const DEVICE_DENO_PATH = "/usr/lib/harmony-fleet/deno";

const FORMS: readonly BuildForm[] = ["compiled", "script"];

/** What `--help` prints. */
export const BUILD_USAGE = `usage: ./dev build [PROGRAM...] [OPTIONS]

Makes a release folder: programs, SHA256SUMS, an OCI layout, systemd units, nats-server and install.sh.
An agent and an updater that are compiled for this machine must become READY against that nats-server.

  PROGRAM          ${Object.keys(PROGRAMS).join(", ")}; default: all of them
  --version V      the version that is compiled in; default: the one in deno.json
  --arch LIST      architectures to compile for, and to ship a nats-server for; default: ${ARCHITECTURES.join(",")}
  --format LIST    build types; default: ${FORMS.join(",")}
  --out DIR        the release folder, replaced whole; default: dist/release
  --runtime FILE   a deno to put into the release for script builds; may be repeated, once per architecture;
                   without --format, the release also gets this machine's deno
  --deb            also pack the updater, and each deno, as Debian packages in deb/; needs dpkg-deb
  --deno PATH      the deno that runs script builds; default: ${DEVICE_DENO_PATH}, where install.sh puts it
  --test-upgrade   also test a rollback and an upgrade with the programs that are compiled for this machine
  --prelude FILE   JavaScript that runs before every program: for labs

environment:
  DENORT_BIN       base runtimes of deno for compiled programs, separated by colons; each file's header says its
                   architecture; default: deno downloads its own
  HARMONY_DENO     the deno that compiles: of the version of the base runtimes; default: the pinned one
  QEMU_LD_PREFIX   where the libraries of a foreign architecture are, for qemu-user; default: /usr/ARCH-linux-gnu
`;

/** What to build. */
export interface BuildRequest {
  readonly programs: readonly ProgramName[];
  readonly version: string;
  readonly architectures: readonly Architecture[];
  readonly forms: readonly BuildForm[];
  readonly outDir: string;
  /** Each is a deno; its header says the architecture. The last one of an architecture counts. */
  readonly runtimePaths: readonly string[];
  readonly scriptDenoPath: string;
  readonly preludePath?: string;
  readonly deb?: boolean;
  readonly testsUpgrade?: boolean;
}

function listOf<T extends string>(text: string, known: readonly T[], option: string): T[] {
  const wanted = text.split(",");
  const unknown = wanted.find((word) => !known.some((name) => name === word));
  if (unknown !== undefined) throw new TypeError(`${option}: "${unknown}" is not one of ${known.join(", ")}`);
  return known.filter((name) => wanted.includes(name));
}

/**
 * Reads the command line.
 *
 * @param args Words after `build`
 * @param defaults Version and folder unless they are given
 * @returns the request, or a text that says what is wrong
 */
export function parseBuildArgs(
  args: readonly string[],
  defaults: Pick<BuildRequest, "version" | "outDir">,
): BuildRequest | string {
  try {
    const { values, positionals } = parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        version: { type: "string", default: defaults.version },
        arch: { type: "string", default: ARCHITECTURES.join(",") },
        format: { type: "string" },
        out: { type: "string", default: defaults.outDir },
        runtime: { type: "string", multiple: true, default: [] },
        deno: { type: "string", default: DEVICE_DENO_PATH },
        prelude: { type: "string" },
        deb: { type: "boolean" },
        "test-upgrade": { type: "boolean" },
      },
    });
    const unknown = positionals.find((name) => !isProgramName(name));
    if (unknown !== undefined) return `unknown program "${unknown}"`;
    const programs = positionals.filter(isProgramName);
    if (values.deb && programs.length > 0 && !programs.includes("fleet-updater")) return "--deb needs fleet-updater";
    if (values.deb && values.deno !== DEVICE_DENO_PATH) return "--deb cannot be combined with --deno";
    const ownRuntime = values.format === undefined ? [Deno.execPath()] : [];
    return {
      programs: programs.length > 0 ? programs : Object.keys(PROGRAMS).filter(isProgramName),
      version: versionText(values.version, "--version"),
      architectures: listOf(values.arch, ARCHITECTURES, "--arch"),
      forms: listOf(values.format ?? FORMS.join(","), FORMS, "--format"),
      outDir: resolve(values.out),
      runtimePaths: [...ownRuntime, ...values.runtime.map((path) => resolve(path))],
      scriptDenoPath: resolve(values.deno),
      ...values.deb && { deb: true },
      ...values["test-upgrade"] && { testsUpgrade: true },
      ...(values.prelude === undefined ? {} : { preludePath: resolve(values.prelude) }),
    };
  } catch (error) {
    return errorText(error);
  }
}
