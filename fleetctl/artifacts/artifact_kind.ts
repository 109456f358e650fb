/**
 * Detects an artifact's build type from its first bytes.
 *
 * @module
 */
import type { Architecture, BinaryForm } from "../../contracts/formats.ts";
import { elfArchitectureOf } from "../../lib/elf_header.ts";

/** An executable for one architecture, or a script for all. */
export type ArtifactKind =
  | { readonly form: Extract<BinaryForm, "compiled">; readonly arch: Architecture }
  | { readonly form: Extract<BinaryForm, "script"> };

/** Null unless the bytes start a supported ELF executable or a `#!` script. */
export function artifactKind(head: Uint8Array): ArtifactKind | null {
  const arch = elfArchitectureOf(head);
  if (arch !== null) return { form: "compiled", arch };
  return head[0] === 0x23 && head[1] === 0x21 ? { form: "script" } : null;
}
