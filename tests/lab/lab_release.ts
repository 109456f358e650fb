/**
 * A release folder for devices of the lab, in one form, as `./dev build` lays it out (`build/release_folder.ts`).
 *
 * @module
 */
import { assert } from "@std/assert";
import { createHash } from "node:crypto";
import { fileURLToPath } from "node:url";
import { CONTAINER_UNIT_FILES } from "../../build/container_units.ts";
import { writeInstaller } from "../../build/installer.ts";
import type { Architecture, BinaryForm } from "../../contracts/core/formats.ts";
import { labPrelude } from "./lab_agent.ts";
import { buildLabProgram } from "../../testing/builds/lab_program.ts";

const REPOSITORY = fileURLToPath(new URL("../..", import.meta.url));
/** Their paths are the same in a release and below `deploy/`. */
const UNITS = [
  "systemd/fleet-agent.service",
  "systemd/fleet-updater.service",
  ...CONTAINER_UNIT_FILES.map((name) => `containers/${name}`),
];

/** What goes into a release folder. */
export interface LabReleaseOptions {
  readonly version: string;
  readonly form: BinaryForm;
  /** Of compiled programs. */
  readonly arch: Architecture;
  /** JavaScript in front of the updater. */
  readonly updaterPrelude?: string;
  /** Where devices have their deno. */
  readonly denoPath: string;
}

/**
 * Makes a release folder.
 *
 * @param directory Where it goes; it must not be there
 * @param options Version, form, runtime
 * @returns SHA-256 of its agent
 */
export async function makeLabRelease(directory: string, options: LabReleaseOptions): Promise<string> {
  const { version, form, arch, denoPath, updaterPrelude } = options;
  const programs = `bin/${form === "script" ? "script" : arch}`;
  await Deno.mkdir(`${directory}/${programs}`, { recursive: true });
  for (const folder of ["systemd", "containers"]) await Deno.mkdir(`${directory}/${folder}`);
  const preludes = { "fleet-agent": labPrelude(version), "fleet-updater": updaterPrelude ?? "" } as const;
  for (const program of ["fleet-agent", "fleet-updater"] as const) {
    const outPath = `${directory}/${programs}/${program}`;
    await buildLabProgram({ program, version, form, arch, denoPath, outPath, prelude: preludes[program] });
  }
  for (const unit of UNITS) {
    await Deno.copyFile(`${REPOSITORY}/deploy/${unit}`, `${directory}/${unit}`);
  }
  await writeInstaller(directory);
  await Deno.writeTextFile(`${directory}/VERSION`, `${version}\n`);
  const agent = `${programs}/fleet-agent`;
  const files = [
    "VERSION",
    "install.sh",
    agent,
    `${programs}/fleet-updater`,
    ...UNITS,
  ];
  const digests = new Map<string, string>();
  for (const path of files) {
    digests.set(path, createHash("sha256").update(await Deno.readFile(`${directory}/${path}`)).digest("hex"));
  }
  await Deno.writeTextFile(
    `${directory}/SHA256SUMS`,
    Array.from(digests, ([path, sum]) => `${sum}  ${path}\n`).join(""),
  );
  return digests.get(agent) ?? "";
}

/** Runs the real build, for a release that also has the control plane and a runtime. */
export async function buildRelease(out: string, source = REPOSITORY, options: readonly string[] = []): Promise<void> {
  const args = ["run", "-qA", `${source}/build/main.ts`, ...options, "--out", out, "--format=script", "--runtime"];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args: [...args, Deno.execPath()] }).output();
  assert(success, new TextDecoder().decode(stderr));
}
