/**
 * Keeps the passwords that are not in Git out of a manifest. A password that Git has is no more public in a manifest,
 * so it only gets a note. Many published files have sample passwords, and refusing those would teach users to waive.
 *
 * @module
 */
import { basename, dirname, join, posix, relative, resolve } from "node:path";
import { decodeWrittenText } from "../../lib/config/written_text.ts";
import { bytesOf, type ContainerFile } from "../../lib/packed_files.ts";
import { Field } from "./field.ts";
import { isWaived } from "./findings.ts";
import { type GitState, gitStateOf } from "./git_files.ts";
import { markAsPassword, markPasswords, passwordsInFile } from "./password_patterns.ts";
import { type Origin, type Piece, type Value, valueOf } from "./values.ts";

/** The keys that hold free text. Elsewhere, as in the image `shop/token:2`, text only resembles a password. */
const FREE_TEXT_KEYS = ["command", "entrypoint", "test", "labels", "env", "deviceEnv", "content", "environment"];
/**
 * A password of this many characters is also recognized by its text alone. A shorter one, such as `postgres`, is too
 * often the name of a user or a database as well.
 */
const DISTINCT_MIN_CHARS = 12;

/** A password that is not known to be in Git. */
export interface PrivatePassword {
  readonly origin: Origin;
  /** Whether Git says that it lacks the password. Otherwise nobody knows whether its owner keeps it private. */
  readonly isUntracked: boolean;
  /** Where the password comes from, such as `DB_PASSWORD from .env, which is not in Git`. */
  readonly description: string;
}

/** A local file that goes into the manifest. */
export interface ShippedFile {
  readonly field: Field;
  readonly path: string;
  /** The file, with its path in the container as the target. */
  readonly file: ContainerFile;
  /** Whether the file is mounted by itself, for a program to write to. */
  readonly isWritable: boolean;
}

interface ShippedPath {
  readonly field: Field;
  readonly source: string;
  readonly target: string;
  readonly isWritten?: boolean;
}

/** Lists the files that have been read from the local path `source`, to be mounted at `target`. */
export function shippedFiles(
  { field, isWritten = false, source, target }: ShippedPath,
  files: readonly ContainerFile[],
): ShippedFile[] {
  return files.map((file) => ({
    field,
    file,
    path: join(source, posix.relative(target, file.target)),
    isWritable: isWritten && file.target === target,
  }));
}

export class PrivatePasswords {
  readonly #root: Field;
  readonly #waivers: readonly string[];
  readonly #states = new Map<string, Promise<GitState>>();
  /** The private passwords that are recognized by their text, wherever it appears. */
  readonly #distinct = new Set<string>();
  readonly #origins = new Set<Origin>();

  constructor(root: Field, waivers: readonly string[]) {
    this.#root = root;
    this.#waivers = waivers;
  }

  /**
   * Finds the passwords in everything that the conversion has read so far. Call it before the other methods, because
   * a value that is a password in one place is one in all places.
   *
   * @param variables The values of the services' variables
   */
  async survey(variables: readonly Value[]): Promise<void> {
    // A variable that the project declares as the source of a secret is a password, whatever its name.
    for (const declaration of new Field([], this.#root.layers, []).get("secrets").members()) {
      const field = declaration.get("environment");
      if (field.isSet) markAsPassword(field.file.variables.get(field.text() ?? "") ?? []);
    }
    const read = this.#root.readFields();
    const texts = read.filter(({ field }) => field.path.slice(2).some((key) => FREE_TEXT_KEYS.includes(String(key))));
    for (const { field, value } of texts) markPasswords(value, givenName(field));
    // The words of a list explain one another, as in `[--password, $WORD]`.
    const words = texts.filter(({ field }) => typeof field.path.at(-1) === "number");
    for (const line of Map.groupBy(words, ({ field }) => field.path.slice(0, -1).join(".")).values()) {
      markPasswords(line.flatMap(({ value }) => [...value, ...valueOf(" ")]));
    }
    const values = [...this.#root.file.variables.values(), ...variables, ...read.map(({ value }) => value)];
    for (const origin of new Set(values.flat().flatMap(({ origin }) => origin ?? []))) {
      if (origin.passwords.size === 0 || this.#waivers.includes(origin.name)) continue;
      for (const password of await this.#missingInGit(origin)) {
        this.#origins.add(origin);
        if (password.length >= DISTINCT_MIN_CHARS) this.#distinct.add(password);
      }
    }
  }

  /**
   * Returns the private passwords in a value, except those whose false alarm the user has waived.
   *
   * @param name What the value is called, which a waiver can name as well
   */
  async unwaivedIn(value: Value, field: Field, name?: string): Promise<PrivatePassword[]> {
    const found: PrivatePassword[] = [];
    for (const origin of new Set(value.flatMap((piece) => this.#originOfPassword(piece) ?? []))) {
      if ((await this.#missingInGit(origin)).length === 0) continue;
      const state = origin.file === undefined ? undefined : await this.#stateOf(origin.file);
      const password = origin.name === name ? "a password" : `the password ${origin.name}`;
      const subject = origin.isComposeFile ? "a password in" : `${password} from`;
      const description = `${subject} ${origin.file ?? "--env"}${
        state === undefined ? "" : `, which ${reasonOf(state)}`
      }`;
      const passwordNames = [origin.name, name ?? origin.name] as const;
      if (isWaived({ path: field.path, passwordNames }, this.#waivers)) {
        field.passwordLoss(passwordNames, `the manifest gets ${description}`);
      } else found.push({ origin, description, isUntracked: state !== undefined && state.kind !== "unknown" });
    }
    return found;
  }

  /** Refuses the private passwords outside of variables, where no secret can take their place. */
  async refuseInFields(): Promise<void> {
    // The conversion has read more fields since the first survey, such as those under `x-harmony-fleet`.
    await this.survey([]);
    for (const { field, value } of this.#root.readFields()) {
      const found = await this.unwaivedIn(value, field);
      if (found.length > 0) field.withdrawFindings();
      for (const { description, origin } of found) {
        field.passwordLoss([origin.name, origin.name], `has ${description}; ${cureFor(field, origin)}`);
      }
      const isPublic = found.length === 0 && value.some(({ origin }) => origin?.passwords.size);
      if (isPublic && field.path[0] === "configs") field.note("passwordFile", `the config ${field.path[1]}`);
    }
  }

  /** Refuses the files that hold a private password or key, and notes those whose password is in Git. */
  async refuseInFiles(files: readonly ShippedFile[]): Promise<void> {
    for (const { field, file, isWritable, path } of files) {
      const text = decodeWrittenText(bytesOf(file));
      const recognized = passwordsInFile(basename(path), text);
      const passwords = [...recognized, ...this.#knownIn(text)];
      if (passwords.length === 0) continue;
      const state = await this.#stateOf(path);
      if (missingIn(state, passwords).length > 0) {
        const cure =
          `manifests are not secret, so list it under the service's secrets, with the target ${file.target}` +
          (isWritable ? "; if each device should fill it, as with acme.json, ship an empty file instead" : "");
        const shown = `./${relative(dirname(resolve(this.#root.file.project)), path)}`.replace("./../", "../");
        field.fileLoss(shown, `holds a password or key, and ${reasonOf(state)}; ${cure}`);
      } else if (recognized.length > 0) field.note("passwordFile", file.target);
    }
  }

  /** The private passwords of variables that a file repeats, as a mounted `.env` does. */
  #knownIn(text: string): string[] {
    const named = [...this.#origins].filter(({ isComposeFile, name }) => !isComposeFile && text.includes(name));
    const candidates = [...this.#distinct, ...named.flatMap(({ passwords }) => [...passwords])];
    return candidates.filter((password) => text.includes(password));
  }

  /** Returns a piece's origin if the piece has a password, be it only a copy of another variable's. */
  #originOfPassword({ origin, text }: Piece): Origin | undefined {
    if (origin === undefined) return undefined;
    if (text.length >= DISTINCT_MIN_CHARS) {
      this.#root.file.budget.spend({ uses: 0, sizeBytes: this.#distinct.size });
      for (const password of this.#distinct) if (text.includes(password)) origin.passwords.add(password);
    }
    return origin.passwords.size > 0 ? origin : undefined;
  }

  async #missingInGit({ file, passwords }: Origin): Promise<string[]> {
    if (file === undefined) return [...passwords];
    const state = await this.#stateOf(file);
    // Whoever gets a project gets its first Compose file, even without Git. An override file may well be private.
    const isPublic = file === this.#root.file.project && state.kind === "unknown";
    return isPublic ? [] : missingIn(state, [...passwords]);
  }

  #stateOf(path: string): Promise<GitState> {
    const state = this.#states.get(path) ?? gitStateOf(path);
    this.#states.set(path, state);
    return state;
  }
}

/** The name of a label, a variable or a config whose value this field is. */
function givenName({ key, path }: Field): string {
  return path[0] === "configs" ? String(path[1]) : key === "default" ? String(path.at(-2)) : key;
}

function missingIn(state: GitState, passwords: string[]): string[] {
  if (state.kind === "tracked") return [];
  if (state.kind !== "changed") return passwords;
  // A Compose file has `$$` for each dollar sign of a password.
  const texts = [state.text, state.text.replaceAll("$$", "$")];
  return passwords.filter((password) => !texts.some((text) => text.includes(password)));
}

/** Says why a file's passwords count as private, worded to follow the file's name. */
function reasonOf(state: GitState): string {
  if (state.kind === "unknown") return `might not be in Git (${state.reason})`;
  return state.kind === "untracked" ? "is not in Git" : "differs from Git's copy";
}

function cureFor({ path }: Field, { isComposeFile, name }: Origin): string {
  const start = "manifests are not secret, so";
  if (path[0] === "configs") return `${start} deliver this file through the service's secrets`;
  if (!path.some((key) => ["command", "entrypoint", "test"].includes(String(key)))) {
    return `${start} remove it, or move it under environment`;
  }
  const variable = isComposeFile ? "PASSWORD" : name;
  return `${start} list ${variable} under environment, and let a shell in the container read it as $$${variable}`;
}
