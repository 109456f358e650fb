/**
 * The notes, warnings and errors that are reported while a Compose file is converted to a manifest.
 *
 * @module
 */

export interface Finding {
  /**
   * The severity. A `warning` means that a setting was converted but is risky. A `loss` means that the application
   * would behave differently, and fails the command unless `--waive` accepts it. An `error` always fails the command.
   */
  readonly kind: "note" | "warning" | "loss" | "error";
  /** `FILE:LINE` */
  readonly place: string;
  /** For example `["services", "web", "ports", 0]`. */
  readonly path: readonly (string | number)[];
  /** The reason, and what to do. */
  readonly message: string;
}

/**
 * Returns the two `--waive` arguments that accept an unsupported Compose setting: one for this occurrence
 * (`web.privileged`), and one for all occurrences (`privileged`).
 */
export function waiversOf({ path: [section, name, key] }: Finding): [exact: string, general: string] {
  if (section === "services") return [`${name}.${key}`, `${key}`];
  return [typeof name === "string" ? `${section}.${name}` : `${section}`, `${section}`];
}

export function pathText(path: Finding["path"]): string {
  return path.map((step) => typeof step === "number" ? `[${step}]` : `.${step}`).join("").slice(1);
}
