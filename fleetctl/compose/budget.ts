/**
 * Bounds the work of a conversion. Each file and each value has a limit of its own, but `include`, `extends`, `env_file`,
 * mounts and variables can use one of them any number of times.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";

/** Maximum size of a Compose file or an env file, in bytes. */
export const FILE_MAX_BYTES = 1_024 * 1_024;
/** Minimum cost of a Compose or env file, in bytes, since even an empty one takes time to open and parse. */
const FILE_MIN_BYTES = 16 * 1_024;
/** The budget of a whole project, in bytes: over a hundred times the largest workload. */
const PROJECT_MAX_BYTES = 16 * 1_024 * 1_024;
/** The cost of each use of a key, an item or a file, in addition to its text, in bytes. */
const USE_BYTES = 32;

export class Budget {
  readonly #project: string;
  #spentBytes = 0;

  /**
   * Creates the budget of one conversion.
   *
   * @param project The project's name, for the error message
   */
  constructor(project: string) {
    this.#project = project;
  }

  /**
   * Charges uses and bytes to the budget.
   *
   * @throws {FleetError} `E_MANIFEST` once the project has expanded too far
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

  /** Charges one use of a text to the budget, and returns the text. */
  spendOnText<T extends string | undefined>(text: T): T {
    this.spend({ sizeBytes: text?.length ?? 0 });
    return text;
  }
}

export function conversionError(problem: string): FleetError {
  return new FleetError(`Cannot convert ${problem}`, { code: "E_MANIFEST", failureClass: "policy" });
}
