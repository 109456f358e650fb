/**
 * Wraps a value in a Compose project. Reading the value merges override files and substitutes variables.
 *
 * Each field tracks which of its keys the converter has read. Unread keys are reported to the user, so an unsupported
 * setting is never dropped silently, even if a future Compose version adds it.
 *
 * @module
 */
import type { Budget } from "./budget.ts";
import { type Finding, pathText, type Problem } from "./findings.ts";
import type { Topic } from "./notes.ts";
import { type Origin, sliceOf, textOf, type Value } from "./values.ts";
import { howToSet, interpolate, useVariable } from "./variables.ts";

export interface ComposeFile {
  readonly name: string;
  /** The folder against which the file's relative paths are resolved. */
  readonly folder: string;
  /** The name of the project's first Compose file. */
  readonly project: string;
  readonly variables: ReadonlyMap<string, Value>;
  /**
   * The size limit that all files of the project share. A file or value counts again each time that it is reused, for
   * example by `extends`.
   */
  readonly budget: Budget;
  readonly lineOf: (path: string) => number;
}

/** One Compose file's definition of a value. If several files define the value, later layers override earlier ones. */
export interface Layer {
  readonly value: unknown;
  readonly file: ComposeFile;
  readonly path: Finding["path"];
  /** Set if the variables in `value` are filled in already. */
  readonly interpolated?: Value;
}

/** Only this many errors and warnings get a line number. Each lookup scans the file, and few users read further. */
const LOCATED_MAX = 500;
/**
 * The maximum length of a list in a Compose file. No valid container needs more. The limit keeps the conversion fast,
 * because it compares every mount with every other mount.
 */
const ITEMS_MAX = 256;
/** The keys of a service whose value is replaced as a whole, even by null. Other lists and mappings are merged. */
const REPLACED_REGEXP = /^(?:command|entrypoint|healthcheck\.test|ulimits\.\w+)$/;

export class Field {
  /** The child fields that have been read so far, by key. */
  readonly #members = new Map<string, Field>();
  #items: Field[] | undefined;
  #isSettled = false;
  /** The value that the converter has read, and that may therefore be in the manifest. */
  #readValue: Value | undefined;

  constructor(readonly path: Finding["path"], readonly layers: readonly Layer[], readonly findings: Finding[]) {}

  get key(): string {
    return String(this.path.at(-1));
  }

  /** The value as written, before interpolation. Undefined if it is absent or null. */
  get written(): unknown {
    return this.layers.at(-1)?.value ?? undefined;
  }

  get isSet(): boolean {
    return this.written !== undefined;
  }

  get isMapping(): boolean {
    return isMapping(this.written);
  }

  /** The last Compose file that defines this value. */
  get file(): ComposeFile {
    const layer = this.layers.at(-1);
    if (layer === undefined) throw new TypeError(`${pathText(this.path)} is in no file`);
    return layer.file;
  }

  get(key: string): Field {
    if (this.#members.size === 0 && this.isSet && !this.isMapping) this.error("must be a mapping of keys to values");
    const member = this.#members.get(key) ?? this.#child(key, this.#layersOf(key));
    this.#members.set(key, member);
    return member;
  }

  /** Returns the keys of a mapping, without marking them as read. */
  keys(): string[] {
    return [...new Set(this.layers.flatMap(keysOf))];
  }

  /** Returns all members of a mapping, such as `services`, and marks them as read. */
  members(): Field[] {
    if (this.isSet && !this.isMapping) this.error("must be a mapping of keys to values");
    return this.keys().map((key) => this.get(key));
  }

  /** Returns a list's items, combined from every file that defines it. A single value counts as a list of one. */
  items(): Field[] {
    if (this.#items !== undefined) return this.#items;
    const layers = this.layers.flatMap(itemsOf);
    if (layers.length > ITEMS_MAX) this.error(`has ${layers.length} items, at most ${ITEMS_MAX}`);
    return this.#items = layers.slice(0, ITEMS_MAX).map((layer, index) => this.#child(index, [layer]));
  }

  /** Returns the items without duplicates: an item replaces an earlier item with the same identity. */
  distinctItems(identityOf: (item: Field) => string): Field[] {
    const winners = new Map<string, Field>();
    for (const item of this.items()) {
      const identity = identityOf(item);
      winners.get(identity)?.markHandled();
      winners.set(identity, item);
    }
    return [...winners.values()];
  }

  /**
   * Returns the members of a mapping, such as `environment`, that may also be written as a list of `NAME` or
   * `NAME=VALUE`.
   *
   * @param implied The value that a `NAME` alone stands for
   */
  pairs(separator = /=/, implied: unknown = null): Field[] {
    const pairs = new Map<string, Layer[]>();
    const add = (key: string, layers: Layer[]) => {
      const all = pairs.get(key) ?? [];
      all.push(...layers);
      pairs.set(key, all);
    };
    for (const item of this.layers.flatMap(itemsOf)) {
      if (isMapping(item.value)) {
        for (const key of Object.keys(item.value)) add(key, childLayers(item, key));
        continue;
      }
      // A value under a plain name is filled in only when it is read, as in a mapping. One that a secret replaces may
      // then need a variable that is not set.
      const written = String(item.value);
      const end = written.search(separator);
      if (typeof item.value === "string" && end >= 0 && !written.slice(0, end).includes("$")) {
        add(written.slice(0, end), [{ ...item, value: written.slice(end + 1) }]);
        continue;
      }
      const field = new Field(item.path, [item], this.findings);
      const value = field.trace();
      if (value === undefined) continue;
      const at = textOf(value).search(separator);
      const key = sliceOf(value, 0, at < 0 ? Infinity : at);
      const interpolated = sliceOf(value, at + 1);
      const password = key.find(({ origin, text }) => [...origin?.passwords ?? []].some((one) => one.startsWith(text)));
      if (password?.origin !== undefined) {
        const { name } = password.origin;
        field.passwordLoss(
          [name, name],
          `has the password ${name} as its name, and would be left out; write ${name} alone`,
        );
      } else if (at < 0) add(textOf(key), [{ ...item, value: implied }]);
      else {
        const origin = originOf(item.file, [...this.path, textOf(key)]);
        const named = interpolated.map((piece) => piece.origin?.isComposeFile ? { ...piece, origin } : piece);
        add(textOf(key), [{ ...item, value: textOf(named), interpolated: named }]);
      }
    }
    for (const [key, layers] of pairs) if (!this.#members.has(key)) this.#members.set(key, this.#child(key, layers));
    return [...this.#members.values()];
  }

  /** Redefines `key` as the merge of `layers`, for example to add what a service inherits through `extends`. */
  replace(key: string, layers: readonly Layer[]): Field {
    const member = this.#child(key, layers);
    this.#members.set(key, member);
    return member;
  }

  text(): string | undefined {
    return this.read((text) => text);
  }

  texts(): string[] {
    return [...new Set(this.items().flatMap((item) => item.text() ?? []))];
  }

  /**
   * Substitutes variables in a single value, and parses it. On a `SyntaxError`, records an error for the user and
   * returns undefined.
   *
   * @param onDefault Called for each variable that takes its default
   */
  read<T>(parse: (text: string) => T, onDefault?: (name: string) => void): T | undefined {
    const value = this.trace(onDefault);
    this.#readValue ??= value;
    return value && this.attempt(() => parse(textOf(value)));
  }

  /**
   * Substitutes variables in a single value, and tells where each part comes from. Unlike after `read`, the value is
   * not among the `readFields`, so the caller must keep its passwords out of the manifest.
   */
  trace(onDefault: (name: string) => void = () => {}): Value | undefined {
    if (!this.isSet) return undefined;
    if (typeof this.written === "object") return this.error("must be a single value, not a list or a mapping");
    return this.layers.at(-1)?.interpolated ??
      this.attempt(() =>
        interpolate(String(this.written), { ...this.variables, onDefault }, originOf(this.file, this.path))
      );
  }

  /** Reads the variable that this field names. */
  readVariable(): string | undefined {
    const name = this.text();
    this.#readValue = name === undefined ? undefined : useVariable(name, this.variables);
    return this.#readValue && textOf(this.#readValue);
  }

  /** Lists the single values that the converter has read, at any depth. */
  readFields(): { field: Field; value: Value }[] {
    const inner = [...this.#members.values(), ...this.#items ?? []].flatMap((field) => field.readFields());
    return this.#readValue === undefined ? inner : [{ field: this, value: this.#readValue }, ...inner];
  }

  attempt<T>(work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      return this.error(error.message);
    }
  }

  get variables() {
    // An unset variable is normally just a `note`. In `volumes`, it would silently turn `${DATA}/db` into `/db`. So
    // there it is reported as a `loss`, which fails the conversion by default.
    const onUnset = (name: string) =>
      this.path[2] === "volumes"
        ? this.loss(`${name} is not set, so it is empty; ${howToSet(name)}`)
        : this.note("unsetVariable", howToSet(name));
    return { budget: this.file.budget, get: (name: string) => this.file.variables.get(name), onUnset };
  }

  /** @param message What sets this note apart from the others of its topic, such as a path or a command */
  note(topic: Topic, message = ""): undefined {
    this.findings.push({ kind: "note", topic, place: this.#place(), path: this.path, message });
  }

  warning(message: string): undefined {
    return this.#report("warning", message);
  }

  loss(message: string): undefined {
    return this.#report("loss", message);
  }

  /** Reports a loss that only a waiver with the file's path accepts. */
  fileLoss(refusedFile: string, problem: string): undefined {
    const message = `${refusedFile} ${problem}`;
    this.findings.push({ kind: "loss", place: this.#place(), path: this.path, message, refusedFile });
  }

  /** Reports a password that only a waiver with one of these variables' names lets into the manifest. */
  passwordLoss(passwordNames: NonNullable<Problem["passwordNames"]>, message: string): undefined {
    this.findings.push({ kind: "loss", place: this.#place(), path: this.path, message, passwordNames });
  }

  /** Takes back what has been reported about this field or its parents, which may quote the field's value. */
  withdrawFindings(): void {
    const quotes = ({ path }: Finding) => path.length > 2 && path.every((step, index) => step === this.path[index]);
    const kept = this.findings.filter((finding) => "passwordNames" in finding || !quotes(finding));
    this.findings.length = 0;
    for (const finding of kept) this.findings.push(finding);
  }

  error(message: string): undefined {
    return this.#report("error", message);
  }

  /** Marks this field as handled, so that no key below it is reported as unread. */
  markHandled(): this {
    this.#isSettled = true;
    return this;
  }

  /** Keeps this mapping's unread keys from being reported, for example declarations that no service uses. */
  markUnusedHandled(): void {
    for (const key of this.keys()) if (!this.#members.has(key)) this.get(key).markHandled();
  }

  /**
   * Finds the keys that the converter never read, at any depth, except `x-` extensions. For each one, `known` lists the
   * keys that it did read in the same mapping.
   */
  unread(): { field: Field; known: string[] }[] {
    if (this.#isSettled) return [];
    const known = [...this.#members.keys()];
    const inner = [...this.#members.values(), ...this.#items ?? []].flatMap((field) => field.unread());
    const keys = this.#items === undefined ? this.keys() : [];
    const own = keys.filter((key) => !this.#members.has(key) && !key.startsWith("x-"));
    return [...own.map((key) => ({ field: this.get(key), known })), ...inner];
  }

  #layersOf(key: string): Layer[] {
    const layers = this.layers.flatMap((layer) => childLayers(layer, key));
    const [section, , ...inService] = [...this.path, key];
    if (section === "services" && REPLACED_REGEXP.test(inService.join("."))) return layers.slice(-1);
    // If an override file has a key without a value, the value from the earlier file still applies.
    const set = layers.filter(({ value }) => value !== null);
    return set.length > 0 ? set : layers;
  }

  #child(step: string | number, layers: readonly Layer[]): Field {
    return new Field([...this.path, step], layers, this.findings);
  }

  #report(kind: Problem["kind"], message: string): undefined {
    this.findings.push({ kind, place: this.#place(), path: this.path, message });
  }

  #place(): string {
    const { file, path = [] } = this.layers.at(-1) ?? {};
    const line = this.findings.length < LOCATED_MAX ? file?.lineOf(pathText(path)) : undefined;
    return [file?.name, line].filter(Boolean).join(":");
  }
}

export function isMapping(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The origin of the text that a Compose file itself has at this path. */
function originOf({ name: file }: ComposeFile, path: Finding["path"]): Origin {
  const [section, owner, key, variable] = path;
  const name = section !== "services"
    ? `${section}.${owner}`
    : key === "environment"
    ? `${variable}`
    : `${owner}.${key}`;
  return { name, file, isComposeFile: true, passwords: new Set() };
}

function keysOf({ file, value }: Layer): string[] {
  const keys = isMapping(value) ? Object.keys(value) : [];
  file.budget.spend({ uses: keys.length });
  return keys;
}

function childLayers({ value, file, path }: Layer, key: string): Layer[] {
  file.budget.spendOnText(key);
  return isMapping(value) && Object.hasOwn(value, key) ? [{ value: value[key], file, path: [...path, key] }] : [];
}

function itemsOf(layer: Layer): Layer[] {
  if (!Array.isArray(layer.value)) return layer.value === null ? [] : [layer];
  layer.file.budget.spend({ uses: layer.value.length });
  return layer.value.map((value, index) => ({ ...layer, value, path: [...layer.path, index] }));
}
