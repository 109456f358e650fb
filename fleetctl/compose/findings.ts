/**
 * What the conversion has to say about the keys of a Compose file.
 *
 * @module
 */

export interface Finding {
  /**
   * A `warning` names a risk in what was carried over. A `loss` changes what the stack does, and fails the command unless
   * it is waived. An `error` always fails it.
   */
  readonly kind: "note" | "warning" | "loss" | "error";
  /** `FILE:LINE` */
  readonly place: string;
  /** For example `["services", "web", "ports", 0]`. */
  readonly path: readonly (string | number)[];
  /** The reason, and what to do. */
  readonly message: string;
}

/** What `--waive` accepts for a loss: `web.privileged` or `privileged`; `networks.back` or `networks`. */
export function waiversOf({ path: [section, name, key] }: Finding): [exact: string, general: string] {
  if (section === "services") return [`${name}.${key}`, `${key}`];
  return [typeof name === "string" ? `${section}.${name}` : `${section}`, `${section}`];
}

export function pathText(path: Finding["path"]): string {
  return path.map((step) => typeof step === "number" ? `[${step}]` : `.${step}`).join("").slice(1);
}
