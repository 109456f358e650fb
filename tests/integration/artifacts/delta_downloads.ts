/**
 * A device that has the previous release, and hosts that offer the next one with its block index.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { OCI_MANIFEST_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { BLOCK_INDEX_TYPE } from "../../../lib/fetch/block_index.ts";
import { INDEX, MISSING_BYTES, NEW, OLD, SHA256 } from "../../../testing/samples/delta_samples.ts";
import type { ArtifactBehaviour } from "../../../testing/servers/https/artifact_behaviour.ts";
import { type ArtifactHost, startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { type ArtifactWorld, forget, install, type InstallOptions, withArtifactWorld } from "./installing_device.ts";
import {
  indexOver,
  manifestOver,
  type ScriptedRegistry,
} from "../../../testing/servers/artifacts/scripted_registry.ts";

export const SEED = "fleet-agent-v1.0.0";
export const PARTIAL = `.partial-${SHA256}`;
export const DELTA_BYTES = INDEX.length + MISSING_BYTES;
export const file = (bytes: Uint8Array) => ({ kind: "file", bytes, etag: '"1"' }) as const;
export const status = (status: number) => ({ kind: "status", status }) as const;
export const sequence = (...of: [ArtifactBehaviour, ...ArtifactBehaviour[]]) => ({ kind: "sequence", of }) as const;

interface UpgradeOptions extends Partial<InstallOptions> {
  /** What the device has; null keeps what the last attempt left. */
  readonly files?: Readonly<Record<string, Uint8Array>> | null;
}

/** Also asserts that the result is the artifact or nothing, and that no stray file is left. */
export async function upgrade(
  world: ArtifactWorld,
  url: string,
  { files = { [SEED]: OLD }, ...rest }: UpgradeOptions = {},
) {
  const { binariesDirectory } = managedPaths(`${world.directory}/device`);
  if (files !== null) await forget(world);
  await Deno.mkdir(binariesDirectory, { recursive: true });
  for (const [name, bytes] of Object.entries(files ?? {})) await Deno.writeFile(`${binariesDirectory}/${name}`, bytes);
  const seen = { bytes: 0, why: "" };
  const observers = { onReceived: (size: number) => seen.bytes += size, onFallback: (why: string) => seen.why = why };
  const outcome = await install(world, { url, sha256: SHA256, maxBytes: NEW.length, observers, ...rest });
  const failed = outcome.verdict.startsWith("E_");
  assertEquals(outcome.sha256, failed ? null : SHA256);
  assertEquals(outcome.left.filter((name) => name.startsWith(".") && !(failed && name === PARTIAL)), []);
  return { ...outcome, ...seen };
}

type Serve = (artifact?: ArtifactBehaviour, index?: ArtifactBehaviour) => string;

export function test(
  name: string,
  run: (world: ArtifactWorld, serve: Serve, host: ArtifactHost) => Promise<void>,
): void {
  Deno.test(`delta: ${name}`, () =>
    withArtifactWorld(async (world) => {
      await using host = startArtifactHost({ certificate: await world.authority.issue() });
      let count = 0;
      await run(world, (artifact = file(NEW), index = file(INDEX)) => {
        host.answer(`/${++count}.blocks`, index);
        return host.answer(`/${count}`, artifact);
      }, host);
    }));
}

/** What a device has, and the verdict of a successful download. */
export interface DownloadPath {
  readonly files: Readonly<Record<string, Uint8Array>>;
  readonly success: "fetched" | "assembled";
}

/** Registers a test twice: for a whole download and for a delta. */
export function testBothPaths(name: string, run: (path: DownloadPath) => Promise<void>): void {
  Deno.test(name, () => run({ files: {}, success: "fetched" }));
  Deno.test(`delta: ${name}`, () => run({ files: { [SEED]: OLD }, success: "assembled" }));
}

/** Publishes the new release as `agent:tag`, with its block index. */
export function publish(registry: ScriptedRegistry): void {
  const put = (name: string, bytes: Uint8Array<ArrayBuffer>) =>
    registry.document(name, OCI_MANIFEST_TYPE, manifestOver({ digest: registry.blob(bytes), size: bytes.length }));
  const referrers = indexOver([{ ...put("blocks", INDEX), artifactType: BLOCK_INDEX_TYPE }]);
  registry.answer(`/v2/agent/referrers/${put("tag", NEW).digest}`, () => Response.json(referrers));
}
