/**
 * `starts.json`: how often the agent has started, and how many of its last runs crashed. A crash cannot write anything,
 * so each start counts as a crash until the agent exits cleanly.
 *
 * The file is not synced: a crash loop would wear the disk, and losing the file only restarts the count.
 *
 * The agent counts its own crashes, because systemd does not tell a service how often it has been restarted.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes, type Decoded, integer, object, text } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import type { DeviceFacts } from "../reporting/device_info.ts";

/** Maximum size of `starts.json`, in bytes. */
const STARTS_MAX_BYTES = 1_024;
/** This many crashes in a row count as a crash loop. One is too few, because a power cut looks like a crash. */
const CRASH_LOOP_MIN = 2;

const name = text({ what: "text", maxChars: 256 });
const startsFile = object({
  bootId: name,
  /** The number of starts during the boot `bootId`, by agents of any version. */
  starts: integer(1),
  version: name,
  /** The number of consecutive runs of `version` that did not exit cleanly, across boots. */
  crashes: integer(0),
});
type StartsFile = Decoded<typeof startsFile>;

export interface Starts {
  /** The number of starts since boot, including this one. Undefined if the count could not be saved. */
  readonly sinceBoot: number | undefined;
  /**
   * True if the agent has crashed repeatedly. Startup then hands a pending agent upgrade to the updater early. Also
   * true if the count cannot be saved, so that a crashing agent can still be replaced when the disk is full.
   */
  readonly mayBeCrashing: boolean;
  /** Records that this run did not crash. */
  endInOrder(): Promise<void>;
}

/** Counts this start. If the file cannot be read or written, logs a warning and lets the agent start anyway. */
export async function countStart(
  fs: FileSystem,
  path: string,
  { bootId, version }: Pick<DeviceFacts, "bootId" | "version">,
  log: Logger,
): Promise<Starts> {
  const logFailure = (error: unknown) => {
    if (!isFleetError(error)) throw error;
    log.state("starts", "cannot count the agent's starts", { path, error: errorText(error) }, "warn");
    return null;
  };
  const last = await read(fs, path).catch(logFailure);
  const crashes = last?.version === version ? last.crashes : 0;
  const now = { bootId, version, starts: (last?.bootId === bootId ? last.starts : 0) + 1, crashes: crashes + 1 };
  const isKept = await write(fs, path, now).catch(logFailure) !== null;
  if (crashes >= CRASH_LOOP_MIN) log.warn("the agent keeps crashing", { crashes });
  return {
    sinceBoot: isKept ? now.starts : undefined,
    mayBeCrashing: crashes >= CRASH_LOOP_MIN || !isKept,
    endInOrder: async () => void await write(fs, path, { ...now, crashes: 0 }).catch(logFailure),
  };
}

async function read(fs: FileSystem, path: string): Promise<StartsFile | null> {
  const bytes = await fs.readFile(path, STARTS_MAX_BYTES);
  return bytes === null ? null : decodeBytes(startsFile, bytes, STARTS_MAX_BYTES);
}

async function write(fs: FileSystem, path: string, content: StartsFile): Promise<void> {
  await fs.remove(path);
  const file = await fs.create(path, 0o640);
  try {
    await file.write(new TextEncoder().encode(`${canonicalJson(content)}\n`));
  } finally {
    await file.close();
  }
}
