/**
 * A field-by-field diff of two specs.
 *
 * @module
 */
import { bounded } from "../../contracts/core/formats.ts";
import { withoutUrlSecrets } from "../../lib/printable.ts";

export interface FieldChange {
  /**
   * The field's dotted path. Artifacts are indexed by architecture and build type, containers by name, and files by
   * target.
   */
  readonly path: string;
  /** The old value. Absent for an added field. */
  readonly from?: unknown;
  /** The new value. Absent for a removed field. */
  readonly to?: unknown;
}

/**
 * Lists the fields that differ between two JSON values, in the order of `to`. Removed fields come last. `path` is the
 * prefix of each field's path.
 */
export function fieldChanges(from: unknown, to: unknown, path: string): FieldChange[] {
  if (from === undefined && to === undefined) return [];
  // Artifacts and containers are listed individually, even when they are new.
  if (from === undefined && !hasNamedItems(to)) return [{ path, to }];
  if (to === undefined) return [{ path, from }];
  const before = from === undefined ? new Map<string, unknown>() : comparableParts(from, path);
  const after = comparableParts(to, path);
  if (before === undefined || after === undefined) {
    return JSON.stringify(from) === JSON.stringify(to) ? [] : [{ path, from, to }];
  }
  const paths = [...after.keys(), ...[...before.keys()].filter((key) => !after.has(key))];
  const order = orderChange(from, to, path);
  return [...order, ...paths.flatMap((at) => fieldChanges(before.get(at), after.get(at), at))];
}

/** Whether the value is, or contains, a list of artifacts, containers or files. */
function hasNamedItems(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return Array.isArray(value) ? comparableParts(value, "") !== undefined : Object.values(value).some(hasNamedItems);
}

/** Detects reordered containers. Containers start in order, so reordering them is a change. */
function orderChange(from: unknown, to: unknown, path: string): FieldChange[] {
  const [before, after] = [containerNames(from), containerNames(to)];
  if (before === undefined || after === undefined) return [];
  const intersect = (names: readonly string[], others: readonly string[]) =>
    names.filter((name) => others.includes(name));
  const [left, right] = [intersect(before, after), intersect(after, before)];
  return left.join() === right.join() ? [] : [{ path: `${path}.order`, from: left, to: right }];
}

function containerNames(value: unknown): string[] | undefined {
  if (!Array.isArray(value)) return undefined;
  const names = value.map((item: unknown) => isContainer(item) ? item.name : undefined);
  return names.includes(undefined) ? undefined : names as string[];
}

function isContainer(value: unknown): value is { readonly name: string; readonly image: string } {
  if (typeof value !== "object" || value === null) return false;
  const { image, name } = value as Record<string, unknown>;
  return typeof name === "string" && typeof image === "string";
}

/** The parts to compare individually, by path. Undefined for a value that is compared as a whole. */
function comparableParts(value: unknown, path: string): Map<string, unknown> | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (!Array.isArray(value)) return new Map(Object.entries(value).map(([name, entry]) => [`${path}.${name}`, entry]));
  // Volumes are compared one by one only if one has files, whose changes would be lost in a line of JSON.
  const hasCheckout = value.some((item) => item?.checkout !== undefined);
  const keys = value.map((item) => hasCheckout ? item.target : itemKey(item));
  if (value.length === 0 || keys.includes(undefined)) return undefined;
  return new Map(value.map((entry: unknown, index) => [`${path}[${keys[index]}]`, entry]));
}

function itemKey(value: unknown): string | undefined {
  if (isContainer(value)) return value.name;
  if (typeof value !== "object" || value === null) return undefined;
  const { arch, base64, content, form, gzip, target } = value as Record<string, unknown>;
  if (typeof target === "string" && (content ?? base64 ?? gzip) !== undefined) return target;
  return typeof arch === "string" && typeof form === "string" ? `${arch}/${form}` : undefined;
}

export function fieldChangeText({ path, from, to }: FieldChange): string {
  const member = path.slice(path.lastIndexOf(".") + 1);
  const isFile = /\.files\[.*\]\.(?:content|base64|gzip)$|(?:\]|\.checkout)\.packedFiles$/.test(path);
  const format = (value: unknown) => JSON.stringify(isFile ? sizeOf(value) : value, withoutFileContents);
  if (from === undefined) return `+ ${path}: ${format(to)}`;
  if (to === undefined) return `- ${path}: ${format(from)}`;
  if (isFile && member === "content") return `~ ${path}: ${firstChangedLine(String(from), String(to))}`;
  if (isFile) return `~ ${path}: ${sizeOf(from)} -> ${sizeOf(to)}`;
  const [before, after] = [from, to].map((value) => withoutUrlSecrets(format(value)));
  return `~ ${path}: ${before === after ? `${after} (only the hidden part changed)` : `${before} -> ${after}`}`;
}

function sizeOf(content: unknown): string {
  return `(${String(content).length} characters)`;
}

function withoutFileContents(this: object, key: string, value: unknown): unknown {
  const isCheckout = Object.keys(this).every((name) => name === "files" || name === "packedFiles");
  const isContent = key === "packedFiles"
    ? isContainer(this) || isCheckout
    : "target" in this && (key === "content" || key === "base64" || key === "gzip");
  return isContent ? sizeOf(value) : value;
}

/** How much of a file's line is shown, in characters. */
const LINE_MAX_CHARS = 60;

function firstChangedLine(from: string, to: string): string {
  const [before, after] = [from.split("\n"), to.split("\n")];
  let index = 0;
  while (index < before.length && before[index] === after[index]) index++;
  const format = (line: string | undefined) =>
    line === undefined ? "the end" : JSON.stringify(bounded(withoutUrlSecrets(line), LINE_MAX_CHARS));
  return `from line ${index + 1}: ${format(before[index])} -> ${format(after[index])}`;
}
