/**
 * Text that remembers where each of its parts was written, so that a password can be followed through any number of
 * variables to the file that holds it.
 *
 * @module
 */

/** The place where a text was written: one variable of an env file or of `--env`, or one value of a Compose file. */
export interface Origin {
  /** The variable's name, or what `--waive` calls the value in a Compose file. */
  readonly name: string;
  /** The file's path. Undefined for `--env`. */
  readonly file?: string;
  readonly isComposeFile?: boolean;
  /** The parts of the text that have turned out to be passwords, here or wherever the text is used. */
  readonly passwords: Set<string>;
}

export interface Piece {
  /** Never empty. */
  readonly text: string;
  /** Undefined for a text that the converter supplies. */
  readonly origin?: Origin | undefined;
}

/** A text whose variables are filled in. */
export type Value = readonly Piece[];

export function valueOf(text: string, origin?: Origin): Value {
  return text === "" ? [] : [{ text, origin }];
}

export function textOf(value: Value): string {
  return value.map(({ text }) => text).join("");
}

/** Cuts a part out of a value, as `slice` does with a string. */
export function sliceOf(value: Value, start: number, end = Infinity): Value {
  let offset = 0;
  return value.flatMap(({ origin, text }) => {
    const part = text.slice(Math.max(0, start - offset), Math.max(0, end - offset));
    offset += text.length;
    return valueOf(part, origin);
  });
}
