/** Rules for the two guards. They are shell scripts that must stand alone, and all their variables are global. */
import { assertEquals } from "@std/assert";
import { dirname, join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { runProgram } from "../../testing/run_program.ts";
import { HOLD_LEFT_MAX_S } from "../../updater/commands/hold.ts";
import { APT_UPGRADE_TIMEOUT_MS } from "../../updater/config.ts";

const FOLDER = join(REPOSITORY_ROOT, "deploy/apt");
const GUARDS = ["settings/guard.sh", "upgrade/guard.sh"];

/**
 * The stored fields that each file sets. The next write of the record stores whatever such a variable holds. So add a
 * name here only if the file means to change the record, and otherwise rename its variable.
 */
const FIELDS_SET = {
  "guard/actions.sh": "boots cause held_seconds is_suspect late_task tries undone_at",
  "guard/boot_files.sh": "cause",
  "guard/checks.sh": "cause",
  "guard/holding.sh": "awaits_hold held_seconds started",
  "guard/record.sh":
    "awaits_hold boot boots cause held_seconds is_suspect late_task started state task tries undone_at verdict version",
  "settings/guard.sh": "boots cause held_seconds is_suspect task tries undone_at",
  "upgrade/actions.sh": "boots cause has_failed_check held_seconds started tries",
  "upgrade/guard.sh": "boots checks has_failed_check is_late is_long obstacle task usual_seconds",
  "upgrade/long_trial.sh": "is_late is_suspect usual_seconds",
  "upgrade/obstacles.sh": "cause obstacle",
  "upgrade/own_edits.sh": "cause",
  "upgrade/settings_layer.sh": "cause is_suspect",
};

const read = (path: string) => Deno.readTextFileSync(join(FOLDER, path));

/** The words in the first group of each match. */
function wordsIn(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].flatMap(([, words = ""]) => words.trim().split(" "));
}

/** The variables that a script sets with an assignment, a `for` loop or `read`. */
function variablesSetBy(script: string): Set<string> {
  const code = script.replaceAll(/^\s*#.*/gm, "");
  const patterns = [/(?<=^|[\s;(])(?<!-v )(\w+)=/gm, /\bfor (\w+)(?: in\b|;)/g, /\bread -r((?: \w+)+)/g];
  return new Set(patterns.flatMap((pattern) => wordsIn(code, pattern)));
}

Deno.test("variablesSetBy() finds assignments, loops and reads, but no comment and no variable of awk", () => {
  const script = 'a=1 b=2\n  # c=3\nfor d in 1; do read -r e f; done\nfor g; do (h=$i); done\nawk -v j="$k"';
  assertEquals([...variablesSetBy(script)].sort(), ["a", "b", "d", "e", "f", "g", "h"]);
});

Deno.test("no scratch variable of a guard has the name of a stored field", () => {
  const paths = GUARDS.flatMap((guard) => [
    guard,
    ...wordsIn(read(guard), /^\. "\$here\/(.+)"$/gm).map((part) => join(dirname(guard), part)),
  ]);
  const fields = new Set(
    paths.flatMap((path) => wordsIn(read(path), /(?:SHARED_FIELDS|record_fields)=['"](.+)['"]$/gm)),
  );
  const fieldsSet = paths.map((path) => [path, [...variablesSetBy(read(path)).intersection(fields)].sort().join(" ")]);
  assertEquals(Object.fromEntries(fieldsSet.filter(([, names]) => names !== "")), FIELDS_SET);
});

Deno.test("the guards have the updater's limits for a run of dpkg and for a hold", async () => {
  const script = '. ../installer/constants.sh; . guard/system.sh; echo "$DPKG_SECONDS $HOLD_MAX_SECONDS"';
  const limits = await runProgram("sh", ["-euc", script], { cwd: FOLDER });
  assertEquals(limits, `${APT_UPGRADE_TIMEOUT_MS / 1_000} ${HOLD_LEFT_MAX_S}\n`);
});
