/**
 * Labels as a person writes them.
 *
 * @module
 */

import type { TargetSelector } from "../../contracts/placement.ts";

/** `a=b, c=d`; empty for no labels. */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels).map(([label, value]) => `${label}=${value}`).join(", ");
}

/** Whom a selector takes. */
export function selectorText({ matchExpressions, matchLabels = {} }: TargetSelector): string {
  if (matchExpressions !== undefined) return "no device: matchExpressions is not supported";
  return labelsText(matchLabels) || "every device of the groups";
}

/** ` -l a=b -l c=d`, to stand behind a command; empty for no labels. */
export function selectorFlags(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels).map(([label, value]) => ` -l ${label}=${value}`).join("");
}
