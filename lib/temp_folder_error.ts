/**
 * The error for a temporary folder that a program cannot use. The runtime's own message does not name the folder.
 *
 * @module
 */
import { errorText, type FleetError } from "../contracts/core/errors.ts";
import { inputError } from "./program.ts";
import { errnoOf } from "./runtime.ts";

const PROBLEMS: Readonly<Record<string, string>> = {
  ENOENT: "it does not exist",
  ENOTDIR: "it is not a folder",
  EACCES: "this user may not write to it",
  EROFS: "it is read-only",
  ENOSPC: "its disk is full",
  EDQUOT: "this user's quota is used up",
};

/** Turns what a file operation in `folder` threw into an `E_USAGE` error. */
export function tempFolderError(folder: string, error: unknown): FleetError {
  const problem = PROBLEMS[errnoOf(error) ?? ""] ?? errorText(error);
  return inputError(`Cannot use the temporary folder ${folder}: ${problem}; set TMPDIR to another folder`);
}
