/**
 * Makes one write of a real server fail on its disk, as if the disk were full for a moment.
 *
 * @module
 */
import type { KvBucket } from "../../../lib/bus/port.ts";
import { isOlderVersion } from "../../../lib/bus/nats_core.ts";
import { canRun } from "../../run_program.ts";
import { waitUntil } from "../../wait_until.ts";
import { findShippedServer, natsServerVersion } from "./find_nats_server.ts";
import type { NatsServer } from "./nats_server.ts";

/** The size beyond which no file may grow during the fault, in bytes. The server's log and other buckets stay below. */
const FILE_LIMIT_BYTES = 150_000;
const VALUE = new Uint8Array(10_000);

/** Why {@link failOneWrite} cannot freeze a bucket of the shipped server here; undefined if it can. */
export async function whyNoFrozenBuckets(): Promise<string | undefined> {
  if (!canRun("prlimit", ["--version"])) return "no prlimit here";
  const version = await natsServerVersion(await findShippedServer());
  return isOlderVersion(version, "2.14.0") ? "no nats-server 2.14 or newer here, see ./dev setup --all" : undefined;
}

/** Returns once the server has failed to store a value in the bucket, and could write to its disk again. */
export async function failOneWrite(bucket: KvBucket, server: NatsServer): Promise<void> {
  for (let index = 0; index * VALUE.length <= FILE_LIMIT_BYTES; index++) await bucket.put(`filler.${index}`, VALUE);
  const logStart = (await server.log()).length;
  await limitFiles(server, String(FILE_LIMIT_BYTES));
  // A replica writes to its disk in the background, and notices a failure only at a later write.
  await waitUntil("a write to fail", async () => {
    // A server that fails a write does not answer it.
    await bucket.put("filler.failed", VALUE).catch(() => {});
    return (await server.log()).includes("Critical write error", logStart);
  });
  await limitFiles(server, "unlimited");
}

async function limitFiles({ pid }: NatsServer, softLimit: string): Promise<void> {
  const args = ["--pid", String(pid), `--fsize=${softLimit}:`];
  const { stderr, success } = await new Deno.Command("prlimit", { args }).output();
  if (!success) throw new Error(`Cannot limit the server's files: ${new TextDecoder().decode(stderr)}`);
}
