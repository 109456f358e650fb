/**
 * Limits the total work of converting a Compose project. Size limits on single files and values are not enough, because
 * a project can reuse the same file or value any number of times through `include`, `extends`, `env_file`, mounts and
 * variables.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";

/** Maximum size of a Compose file or an env file, in bytes. */
export const FILE_MAX_BYTES = 1_024 * 1_024;
/**
 * Each Compose or env file counts as at least this many bytes toward the project's size limit, since even an empty file
 * takes time to open and parse.
 */
const FILE_MIN_BYTES = 16 * 1_024;
/** Maximum size to which a Compose project may expand, in bytes: over a hundred times the largest deployment. */
const PROJECT_MAX_BYTES = 16 * 1_024 * 1_024;
/** Bytes that each use of a key, a list item or a file adds to the project's expanded size, on top of its text. */
const USE_BYTES = 32;

export class Budget {
  readonly #project: string;
  #spentBytes = 0;

  /**
   * Starts counting the size to which one Compose project expands during its conversion.
   *
   * @param project The project's name, for the error message
   */
  constructor(project: string) {
    this.#project = project;
  }

  /**
   * Adds `sizeBytes` to the project's expanded size, plus a fixed overhead for each of the `uses`.
   *
   * @throws {FleetError} `E_MANIFEST` once the size exceeds its limit
   */
  spend({ uses = 1, sizeBytes = 0 }: { readonly uses?: number; readonly sizeBytes?: number }): void {
    this.#spentBytes += uses * USE_BYTES + sizeBytes;
    if (this.#spentBytes <= PROJECT_MAX_BYTES) return;
    const problem =
      `with its includes, extends, variables and files, it expands to more than ${PROJECT_MAX_BYTES} bytes`;
    throw conversionError(`${this.#project}: ${problem}`);
  }

  spendOnFile(content: Uint8Array): void {
    this.spend({ sizeBytes: Math.max(content.length, FILE_MIN_BYTES) });
  }

  /**
   * Counts the compression of one mounted file. Its full size does not count, or a folder of photos would exceed the
   * project's limit, which no waiver lifts.
   */
  spendOnCompression(): void {
    this.spend({ sizeBytes: FILE_MIN_BYTES });
  }

  /** Counts a text towards the project's size limit, and returns the text. */
  spendOnText<T extends string | undefined>(text: T): T {
    this.spend({ sizeBytes: text?.length ?? 0 });
    return text;
  }
}

export function conversionError(problem: string): FleetError {
  return new FleetError(`Cannot convert ${problem}`, { code: "E_MANIFEST", failureClass: "policy" });
}
