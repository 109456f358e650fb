/**
 * The notes, warnings and errors that are reported while a Compose file is converted to a manifest.
 *
 * @module
 */
import type { Note } from "./notes.ts";

export type Finding = Note | Problem;

export interface Problem {
  /**
   * The severity. A `warning` means that a setting was converted but is risky. A `loss` means that the application
   * would behave differently, and fails the command unless `--waive` accepts it. An `error` always fails the command.
   */
  readonly kind: "warning" | "loss" | "error";
  /** Where the problem is in the Compose project, as `FILE:LINE`. */
  readonly place: string;
  /** The path of the Compose key that has the problem, such as `["services", "web", "ports", 0]`. */
  readonly path: readonly (string | number)[];
  /** What the problem is, and what the user should do about it. */
  readonly message: string;
  /** Set if only a waiver that names this file accepts the loss. It is a path such as `./data/sales.db`. */
  readonly refusedFile?: string;
  /** Set if the loss is about a password. A waiver names the variable that has it first, or the one that gets it. */
  readonly passwordNames?: readonly [source: string, target: string];
}

type Waivable = Pick<Problem, "path" | "refusedFile" | "passwordNames">;

/**
 * Returns the two `--waive` arguments that accept an unsupported Compose setting: one for this occurrence
 * (`web.privileged`), and one for all occurrences (`privileged`). For a file, they are its path with and without `./`.
 */
export function waiversOf(setting: Waivable): readonly [suggested: string, other: string] {
  const { path: [section, name, key], passwordNames, refusedFile } = setting;
  if (passwordNames !== undefined) return passwordNames;
  if (refusedFile !== undefined) return [refusedFile, refusedFile.replace(/^\.\//, "")];
  if (section === "services") return [`${name}.${key}`, `${key}`];
  return [typeof name === "string" ? `${section}.${name}` : `${section}`, `${section}`];
}

/** Whether one of the `--waive` arguments accepts the setting at this path. */
export function isWaived(setting: Waivable, waivers: readonly string[]): boolean {
  return waiversOf(setting).some((key) => waivers.includes(key));
}

export function pathText(path: Finding["path"]): string {
  return path.map((step) => typeof step === "number" ? `[${step}]` : `.${step}`).join("").slice(1);
}
