/**
 * Reads the agent binaries in a release folder (build/release_folder.ts), and verifies their checksums.
 *
 * @module
 */
import { join } from "node:path";
import { list, object, text } from "../../contracts/core/codec.ts";
import { sha256Hex as digestOf } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import {
  architecture,
  ARCHITECTURES,
  binaryForm,
  sha256Hex,
  shortText,
  version,
} from "../../contracts/core/formats.ts";
import { decodeWrittenText } from "../../lib/config/written_text.ts";
import { inputError } from "../../lib/program.ts";
import { planPush, type PushFile, type PushPlan, readPushFile } from "./push_plan.ts";

/** Maximum number of artifacts in `release.json`. A release of all programs in all build types has far fewer. */
const ARTIFACTS_MAX = 100;

const releaseJson = object({
  version,
  artifacts: list(
    object({
      program: shortText,
      form: binaryForm,
      architectures: list(architecture, ARCHITECTURES.length, 1),
      path: text({ what: "a path inside the folder", maxChars: 255, pattern: /^\w[\w.-]*(?:\/\w[\w.-]*)*$/ }),
      sha256: sha256Hex,
    }),
    ARTIFACTS_MAX,
  ),
});
type ListedArtifact = ReturnType<typeof releaseJson>["artifacts"][number];

export interface ReleaseFolder {
  readonly path: string;
  readonly version: string;
  /** One push plan for each build type. */
  readonly builds: readonly { readonly form: ListedArtifact["form"]; readonly plan: PushPlan }[];
}

/**
 * Reads and verifies the agents in a release folder, and plans their push.
 *
 * @throws {FleetError} `E_USAGE` if it is no release folder, is incomplete, or has changed since it was built
 */
export async function readReleaseFolder(path: string): Promise<ReleaseFolder> {
  try {
    const { artifacts, version } = await readListing(path);
    const agents = artifacts.filter(({ program }) => program === "fleet-agent");
    if (agents.length === 0) throw new Error("it was built without fleet-agent");
    const builds = [];
    for (const [form, listed] of Map.groupBy(agents, ({ form }) => form)) {
      const files = await Promise.all(listed.map((agent) => readAgent(path, agent)));
      builds.push({ form, plan: planPush(files, version, listed.flatMap(({ architectures }) => architectures)) });
    }
    return { path, version, builds: builds.sort((a, b) => a.form.localeCompare(b.form)) };
  } catch (error) {
    throw inputError(`Cannot release ${path}: ${errorText(error)}`, error);
  }
}

async function readListing(folder: string) {
  const bytes = await Deno.readFile(join(folder, "release.json")).catch(ignoreMissing);
  if (bytes === null) {
    const problem = await Deno.stat(folder).catch(ignoreMissing) === null ? "does not exist" : "has no release.json";
    throw new Error(`it ${problem}; --from takes a release folder, such as dist/release`);
  }
  const sums = await Deno.readTextFile(join(folder, "SHA256SUMS")).catch(ignoreMissing);
  if (sums?.includes(`${digestOf(bytes)}  release.json`) === false) {
    throw new Error("release.json does not match SHA256SUMS; copy or build the folder again");
  }
  try {
    return releaseJson(JSON.parse(decodeWrittenText(bytes)), "");
  } catch (error) {
    throw new Error(`release.json: ${errorText(error)}`);
  }
}

async function readAgent(folder: string, { path, sha256 }: ListedArtifact): Promise<PushFile> {
  const isThere = await Deno.stat(join(folder, path)).catch(ignoreMissing) !== null;
  const file = isThere ? await readPushFile(join(folder, path)) : undefined;
  if (file?.sha256 === sha256) return file;
  throw new Error(`${path} ${isThere ? "does not match release.json" : "is missing"}; copy or build the folder again`);
}

function ignoreMissing(error: unknown): null {
  if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory) return null;
  throw error;
}
