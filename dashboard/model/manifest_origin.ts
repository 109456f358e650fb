/**
 * Remembers, in hidden fields of its form, which resource "Edit manifest" has opened and which labels that had.
 * `apply` notices a newer spec by the manifest's generation, but labels do not raise the generation.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import type { Labels } from "../../fleet/resources/kind.ts";

export const ORIGIN_FIELDS = ["from", "labels"] as const;

export function originFields(
  { kind, metadata: { labels = {}, name } }: ResourceOf[ResourceKind],
): Record<(typeof ORIGIN_FIELDS)[number], string> {
  return { from: `${KINDS[kind].singular}/${name}`, labels: `${new URLSearchParams(labels)}` };
}

/** Describes each change that somebody has made to a label since the form was opened, and that `wanted` would undo. */
export function undoneLabelChanges(form: URLSearchParams, stored: Labels, wanted: Labels): string[] {
  const opened = new Map(new URLSearchParams(form.get("labels") ?? ""));
  const [now, next] = [new Map(Object.entries(stored)), new Map(Object.entries(wanted))];
  return [...new Set([...opened.keys(), ...now.keys()])]
    .filter((label) => now.get(label) !== opened.get(label) && now.get(label) !== next.get(label))
    .map((label) => `${label}: ${opened.get(label) ?? "(none)"} -> ${now.get(label) ?? "(none)"}`);
}
