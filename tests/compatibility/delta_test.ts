/**
 * Delta downloads between releases. An updater that cannot read a block index silently downloads the whole agent, so no
 * other test would notice a change of the format.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { systemClock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { BLOCK_INDEX_SUFFIX, encodeBlockIndex } from "../../lib/fetch/block_index.ts";
import { artifactFetcher } from "../../lib/fetch/fetcher.ts";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { MISSING_BYTES, NEW, OLD, SHA256 } from "../../testing/samples/delta_samples.ts";
import { sampleAttempt } from "../../testing/samples/upgrade_samples.ts";
import { startArtifactHost } from "../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../testing/servers/https/test_authority.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { prepareCandidate } from "../../updater/agent_upgrade/candidate.ts";
import { LATER_RELEASES, testWithRelease } from "./kept_releases.ts";

const TODAY = { artifactFetcher, BLOCK_INDEX_SUFFIX, encodeBlockIndex, osFileSystem, prepareCandidate };

/** What a release publishes an agent with, and what its updater installs one with. */
type DeltaCode = typeof TODAY;

async function codeOf(release: EarlierRelease): Promise<DeltaCode> {
  return {
    ...await importFrom(release, "lib/durable/os_file_system.ts"),
    ...await importFrom(release, "lib/fetch/block_index.ts"),
    ...await importFrom(release, "lib/fetch/fetcher.ts"),
    ...await importFrom(release, "updater/agent_upgrade/candidate.ts"),
  };
}

async function assertDelta({ publisher, updater }: { publisher: DeltaCode; updater: DeltaCode }): Promise<void> {
  await using folder = await tempFolder();
  const authority = await createTestAuthority();
  const caFile = `${folder.dir}/ca.pem`;
  await Deno.writeTextFile(caFile, authority.caCert);
  await using host = startArtifactHost({ certificate: await authority.issue() });
  const index = await publisher.encodeBlockIndex([NEW], SHA256);
  host.answer(`/agent${publisher.BLOCK_INDEX_SUFFIX}`, { kind: "file", bytes: index });
  const url = host.answer("/agent", { kind: "file", bytes: NEW, etag: '"1"' });
  await Deno.writeFile(`${folder.dir}/fleet-agent-v1.0.0`, OLD);

  const fetcher = updater.artifactFetcher({ arch: Deno.build.arch, caFile });
  const context = { fs: updater.osFileSystem, fetcher, clock: systemClock };
  const attempt = sampleAttempt({ targetVersion: "2.0.0", artifact: { url, sha256: SHA256, maxBytes: NEW.length } });
  const target = `${folder.dir}/fleet-agent-v2.0.0`;
  let receivedBytes = 0;
  const onReceived = (sizeBytes: number) => receivedBytes += sizeBytes;
  const { how } = await updater.prepareCandidate(context, attempt, target, new AbortController().signal, {
    onReceived,
  });

  assertEquals({ how, receivedBytes }, { how: "assembled", receivedBytes: index.length + MISSING_BYTES });
  assertEquals(await Deno.readFile(target), NEW);
}

testWithRelease(
  "its updater downloads only the changed blocks of an agent that is published today",
  async (release) => {
    await assertDelta({ publisher: TODAY, updater: await codeOf(release) });
  },
);

testWithRelease("today's updater downloads only the changed blocks of an agent that it published", async (release) => {
  await assertDelta({ publisher: await codeOf(release), updater: TODAY });
}, { only: LATER_RELEASES });
