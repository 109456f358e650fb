/**
 * Bounds the work of a conversion. Each file and each value has a limit of its own, but `include`, `extends`, `env_file`,
 * mounts and variables can use one of them any number of times.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";

/** For a Compose file, or one of variables. */
export const FILE_MAX_BYTES = 1_024 * 1_024;
/** What such a file counts as at least, since even an empty one takes time to open and parse. */
const FILE_MIN_BYTES = 16 * 1_024;
/** Over a hundred times the largest workload. */
const PROJECT_MAX_BYTES = 16 * 1_024 * 1_024;
/** What each use of a key, an item or a file counts as besides its text, in bytes. */
const USE_BYTES = 32;

export class Budget {
  readonly #project: string;
  #spentBytes = 0;

  /** @param project Its name in the error */
  constructor(project: string) {
    this.#project = project;
  }

  /** @throws {FleetError} `E_MANIFEST` once the project has expanded too far */
  spend({ uses = 1, sizeBytes = 0 }: { readonly uses?: number; readonly sizeBytes?: number }): void {
    this.#spentBytes += uses * USE_BYTES + sizeBytes;
    if (this.#spentBytes <= PROJECT_MAX_BYTES) return;
    const problem =
      `with its includes, extends, variables and files, it expands to more than ${PROJECT_MAX_BYTES} bytes`;
    throw unreadable(`${this.#project}: ${problem}`);
  }

  spendOnFile(content: Uint8Array): void {
    this.spend({ sizeBytes: Math.max(content.length, FILE_MIN_BYTES) });
  }

  /** Counts a text that is used once more, and returns it. */
  counted<T extends string | undefined>(text: T): T {
    this.spend({ sizeBytes: text?.length ?? 0 });
    return text;
  }
}

export function unreadable(problem: string): FleetError {
  return new FleetError(`Cannot convert ${problem}`, { code: "E_MANIFEST", failureClass: "policy" });
}
