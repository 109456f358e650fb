/**
 * Reads what `deno test` reports, and words what `./dev test` says about it.
 *
 * @module
 */

import { stripVTControlCharacters } from "node:util";

/** How the tests ended. Steps of a test are not counted on their own. */
export interface TestResults {
  readonly passed: number;
  readonly failed: number;
  /** The titles of the skipped tests. */
  readonly skipped: readonly string[];
}

export const NO_TESTS: TestResults = { passed: 0, failed: 0, skipped: [] };

const SKIPPED_REGEXP = / \(skipped: (.+)\)$/s;
const ENTITIES: Readonly<Record<string, string>> = { amp: "&", apos: "'", gt: ">", lt: "<", quot: '"' };
/** Lines shown of a process that ended without a list of its failures. */
const LAST_LINES = 60;

/** Reads a JUnit report; `null` if it is incomplete, because the run was cut off. */
export function readReport(report: string): TestResults | null {
  if (!report.includes("<testsuites ") || !report.trimEnd().endsWith("</testsuites>")) return null;
  const cases = [...report.matchAll(/<testcase name="([^"]*)"[^>]*>(.*?)<\/testcase>/gs)]
    .map(([, name = "", body = ""]) => ({ name: name.replace(/&(\w+);/g, (all, key) => ENTITIES[key] ?? all), body }));
  const names = new Set(cases.map((testCase) => testCase.name));
  return cases.filter(({ name }) => !isStep(name, names)).map(({ name, body }): TestResults => ({
    passed: /<(?:failure|error|skipped)\b/.test(body) ? 0 : 1,
    failed: /<(?:failure|error)\b/.test(body) ? 1 : 0,
    skipped: /<skipped\b/.test(body) ? [name] : [],
  })).reduce(addResults, NO_TESTS);
}

/* Deno lists a step as "test > step" beside its test, which has failed when the step has. */
function isStep(name: string, names: ReadonlySet<string>): boolean {
  const parts = name.split(" > ");
  return parts.some((_, index) => index > 0 && names.has(parts.slice(0, index).join(" > ")));
}

export function addResults(a: TestResults, b: TestResults): TestResults {
  return { passed: a.passed + b.passed, failed: a.failed + b.failed, skipped: [...a.skipped, ...b.skipped] };
}

/** The failures in the output of `deno test`, without the titles of the tests that passed. */
export function failuresIn(output: string): string {
  const lines = output.trimEnd().split("\n");
  const start = lines.findIndex((line) => stripVTControlCharacters(line).trim() === "ERRORS");
  return lines.slice(start < 0 ? -LAST_LINES : start + 1).join("\n");
}

/** One line for each reason to skip, which a title gives as `(skipped: REASON)`. Any other title stands for itself. */
export function skippedLines({ skipped }: TestResults): string[] {
  const byReason = Map.groupBy(skipped, (title) => SKIPPED_REGEXP.exec(title)?.[1] ?? title);
  return [...byReason].map(([reason, { length }]) => `skipped ${length} ${length === 1 ? "test" : "tests"}: ${reason}`);
}

export function summaryLine({ passed, failed, skipped }: TestResults): string {
  return `${passed} passed, ${failed} failed${skipped.length === 0 ? "" : `, ${skipped.length} skipped`}`;
}
