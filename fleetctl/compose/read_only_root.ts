/**
 * Handles the files that a Compose project mounts into a service with `read_only`. In such a service, Podman mounts
 * them read-only and non-executable.
 *
 * @module
 */
import { posix } from "node:path";
import type { ContainerFile } from "../../lib/packed_files.ts";
import type { Field } from "./field.ts";

interface Container {
  readonly readOnlyRoot?: boolean | undefined;
  readonly workingDir?: string | undefined;
  readonly entrypoint?: string[] | undefined;
  readonly command?: string[] | undefined;
  readonly healthCheck?: { readonly command: string[] } | undefined;
  readonly files?: ContainerFile[];
}

/** Splits a `#!` line as Linux does: first comes the interpreter, and the rest of the line is a single argument. */
const SHEBANG_REGEXP = /^#![ \t]*(\S+)(?:[ \t]+(\S.*?))?[ \t]*\n/;

/**
 * Works around Podman mounting a project's files as non-executable in a `read_only` service. An entrypoint script is
 * run through its interpreter, as in `/bin/sh start.sh`. Other executable files are reported to the user.
 */
export function withRunnableScripts<C extends Container>(container: C, service: Field): C {
  const { command = [], entrypoint = [], files = [], healthCheck, readOnlyRoot, workingDir = "/" } = container;
  if (!readOnlyRoot) return container;
  const field = service.get("read_only");
  const isProgram = (file: ContainerFile, [word]: readonly string[]) =>
    word !== undefined && posix.resolve(workingDir, word) === file.target;
  let result = container;
  for (const file of files.filter(({ mode = "0" }) => parseInt(mode, 8) & 0o111)) {
    const [, ...interpreter] = SHEBANG_REGEXP.exec(file.content ?? "") ?? [];
    if (isProgram(file, entrypoint) && interpreter.length > 0) {
      result = { ...container, entrypoint: [...interpreter.filter(Boolean), ...entrypoint] };
      field.note("interpreter", `${interpreter[0]} ${file.target}`);
    } else if (isProgram(file, [...entrypoint, ...command]) || isProgram(file, healthCheck?.command ?? [])) {
      const remedy = `run it through its interpreter, as in 'sh ${file.target}', or put it into the image`;
      field.loss(`${file.target} cannot be executed with read_only; ${remedy}`);
    } else field.note("notExecutable", file.target);
  }
  return result;
}
