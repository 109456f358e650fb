/**
 * Reads which devices get a stack, and when, from the Compose file's own key for that. Compose ignores `x-` keys, so
 * the file still works on a developer's machine.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { SOAK_MAX_S } from "../../contracts/core/limits.ts";
import { nearestName } from "../../lib/manifest/nearest_name.ts";
import { inputError } from "../../lib/program.ts";
import type { Field } from "./field.ts";
import { decimal, seconds } from "./units.ts";

export const ROLLOUT_KEY = "x-harmony-fleet";

/** Our keys, by the field of the manifest that each becomes. */
const KEYS = {
  "spec.allowedGroups": "groups",
  "spec.targetSelector.matchLabels": "selector",
  "spec.window": "window",
  "spec.soakSeconds": "soak",
  "spec.maxInFlight": "maxInFlight",
};

/**
 * The fields of the spec other than the workload.
 *
 * @param groups From `--group`. They replace those of the file
 * @throws {FleetError} `E_USAGE` if neither names a group
 */
export function rolloutSettingsOf(root: Field, services: readonly Field[], groups: readonly string[] | undefined) {
  reportMisplacedKey(root, services);
  const own = root.get(ROLLOUT_KEY).settle();
  refuseOtherKeys(own, Object.values(KEYS));
  const hasFailed = root.findings.some(({ kind }) => kind === "error");
  if (groups === undefined && !own.get("groups").isSet && !hasFailed) {
    throw inputError(`Cannot convert ${root.file.name}: it names no group; pass --group, or set ${ROLLOUT_KEY}.groups`);
  }
  const labels = own.get("selector").pairs().map((label) => [label.key, labelValue(label)]);
  return defined({
    allowedGroups: groups ?? lastList(own, "groups") ?? [],
    targetSelector: labels.length === 0 ? {} : { matchLabels: Object.fromEntries(labels) },
    window: windowOf(own.get("window")),
    soakSeconds: own.get("soak").read(soakSeconds),
    maxInFlight: own.get("maxInFlight").read(decimal),
  });
}

/** Reports a problem of the manifest at the key that caused it. @returns whether one of ours did */
export function reportAtRolloutKey(message: string, root: Field): boolean {
  const [path, key] = Object.entries(KEYS).find(([path]) => message.startsWith(path)) ?? [];
  if (path === undefined || key === undefined) return false;
  root.get(ROLLOUT_KEY).get(key).error(message.slice(path.length).replace(/^(?:\.|: )/, ""));
  return true;
}

function windowOf(window: Field) {
  if (!window.isSet) return undefined;
  refuseOtherKeys(window, ["days", "start", "end", "timeZone"]);
  if (!window.isMapping) return undefined;
  const [start, end, timeZone] = ["start", "end", "timeZone"].map((key) => window.get(key).text());
  return defined({ days: lastList(window, "days"), start, end, timeZone });
}

/** An override file replaces the list. Appending, as Compose does elsewhere, would give a test version to production. */
function lastList(parent: Field, key: string): string[] | undefined {
  const field = parent.get(key);
  return field.isSet ? parent.replace(key, field.layers.slice(-1)).texts() : undefined;
}

function labelValue(label: Field): string | undefined {
  if (label.key === "matchLabels") return label.error("is not needed here; write the labels directly under selector");
  return label.isSet ? label.text() : label.error("needs a value, as in site: lab");
}

function soakSeconds(text: string): number {
  const value = seconds(text);
  if (value > SOAK_MAX_S) throw new SyntaxError(`is ${text}, at most ${SOAK_MAX_S / 3_600}h`);
  return value;
}

/** These cannot be waived, because a misspelled window would let devices change at any time. */
function refuseOtherKeys(parent: Field, known: readonly string[]): void {
  for (const field of parent.members()) {
    if (!known.includes(field.key)) field.error(`is not a known key; use ${known.join(", ")}`);
  }
}

/** Other `x-` keys are ignored, so ours would be too if it were misspelled, or indented into a service. */
function reportMisplacedKey(root: Field, services: readonly Field[]): void {
  for (const service of services) {
    if (service.get(ROLLOUT_KEY).isSet) service.get(ROLLOUT_KEY).settle().error("belongs at the top level of the file");
  }
  for (const key of root.keys().filter((key) => key.startsWith("x-") && key !== ROLLOUT_KEY)) {
    if (/^x-(?:harmony|fleet)$/.test(key) || nearestName(key, [ROLLOUT_KEY]) !== undefined) {
      root.get(key).settle().warning(`is ignored; did you mean ${ROLLOUT_KEY}?`);
    }
  }
}
