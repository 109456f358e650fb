/**
 * What the tests of this folder share: a short directory, an authority, an artifact, and a device that installs.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { binaryPath, managedPaths } from "../../../contracts/core/managed_paths.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { artifactFetcher } from "../../../lib/fetch/fetcher.ts";
import type { FetchBounds } from "../../../lib/http/fetch_run.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import { withSystemAuthorities } from "../../../testing/servers/https/system_authorities.ts";
import { createTestAuthority, type TestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { prepareCandidate } from "../../../updater/agent_upgrade/candidate.ts";

/** Waits that do not keep a test waiting. */
export const QUICK: FetchBounds = { resumeMinMs: 1, resumeMaxMs: 5 };

/** A directory with an authority. */
export interface ArtifactWorld {
  readonly directory: string;
  readonly authority: TestAuthority;
  readonly caFile: string;
}

/** No test changes them, so those of a process share them. */
let authorities: [own: TestAuthority, unrelated: TestAuthority] | undefined;

/** Runs a test in a fresh world. */
export async function withArtifactWorld(test: (world: ArtifactWorld) => Promise<void>): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "art-" });
  try {
    authorities ??= [await createTestAuthority(), await createTestAuthority("An unrelated authority")];
    const [authority, unrelated] = authorities;
    const caFile = `${directory}/ca.pem`;
    await Deno.writeTextFile(caFile, authority.caCert);
    // Each connection reads the system's store, and the machine's own has hundreds of certificates.
    const systemFile = `${directory}/system-store.pem`;
    await Deno.writeTextFile(systemFile, unrelated.caCert);
    await withSystemAuthorities(systemFile, () => test({ directory, authority, caFile }));
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

/** How an installation ended, and the files it left. */
export interface InstallOutcome {
  /** `fetched`, `resumed`, or the error's code and class. */
  readonly verdict: string;
  readonly message: string;
  /** What is installed, or null. */
  readonly sha256: string | null;
  /** Names beside it. */
  readonly left: readonly string[];
}

/** What is installed, and how. */
export interface InstallOptions {
  readonly url: string;
  readonly sha256: string;
  readonly maxBytes: number;
  readonly bounds?: FetchBounds;
  readonly followBlobRedirects?: boolean;
  /** Folder of the device below the world's. Default `device` */
  readonly device?: string;
  readonly signal?: AbortSignal;
  readonly observers?: Parameters<typeof prepareCandidate>[4];
}

/** Installs as the updater does, into a device's folder. */
export async function install(world: ArtifactWorld, options: InstallOptions): Promise<InstallOutcome> {
  const { url, sha256, maxBytes, bounds = {}, device = "device", signal = new AbortController().signal } = options;
  const paths = managedPaths(`${world.directory}/${device}`);
  const target = binaryPath(paths, "2.0.0");
  const fetcher = artifactFetcher({
    arch: Deno.build.arch,
    caFile: world.caFile,
    bounds: { ...QUICK, ...bounds },
    ...(options.followBlobRedirects === undefined ? {} : { followBlobRedirects: options.followBlobRedirects }),
  });
  const attempt = sampleAttempt({ targetVersion: "2.0.0", artifact: { url, sha256, maxBytes } });
  let verdict: string;
  let message = "";
  try {
    const context = { fs: osFileSystem, fetcher, clock: systemClock };
    verdict = (await prepareCandidate(context, attempt, target, signal, options.observers)).how;
  } catch (error) {
    if (!(error instanceof FleetError)) throw error;
    verdict = `${error.code} ${error.failureClass}`;
    message = error.message;
  }
  const installed = await Deno.readFile(target).catch(() => null);
  const left = [...Deno.readDirSync(paths.binariesDirectory)].map(({ name }) => name)
    .filter((name) => !target.endsWith(name)).sort();
  return { verdict, message, sha256: installed === null ? null : sha256Hex(installed), left };
}

/** Forgets what a device has installed. */
export async function forget(world: ArtifactWorld, device = "device"): Promise<void> {
  await Deno.remove(`${world.directory}/${device}`, { recursive: true }).catch(() => {});
}
