/**
 * Reads which devices get a deployment, and when, from `x-harmony-fleet` at the top level of the Compose file.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { SOAK_MAX_S } from "../../contracts/core/limits.ts";
import type { ManifestProblem } from "../../lib/manifest/check_manifest.ts";
import { inputError } from "../../lib/program.ts";
import type { Field } from "./field.ts";
import {
  DEPLOYMENT_FIELDS,
  deploymentExtension,
  EXTENSION_KEY,
  lastList,
  readFields,
  SHORT_KEYS,
} from "./manifest_fields.ts";
import { parseSeconds } from "./units.ts";

/**
 * Reads the fields of the deployment's spec other than its containers, such as the groups and the selector.
 *
 * @param groups The values of `--group`. They replace the groups in the Compose file
 * @throws {FleetError} `E_USAGE` if neither `--group` nor the file names a group
 */
export function rolloutSettingsOf(root: Field, groups: readonly string[] | undefined) {
  const own = deploymentExtension(root);
  for (const [name, short] of Object.entries(SHORT_KEYS)) {
    if (own.get(name).isSet && own.get(short).isSet) own.get(name).error(`is set by ${short} too; remove one of them`);
  }
  const ownGroups = lastList(own, own.get("groups").isSet ? "groups" : "allowedGroups");
  const hasFailed = root.findings.some(({ kind }) => kind === "error");
  if (groups === undefined && !ownGroups.isSet && !hasFailed) {
    throw inputError(
      `Cannot convert ${root.file.name}: it names no group; pass --group, or set ${EXTENSION_KEY}.groups`,
    );
  }
  const labels = own.get("selector").pairs().map((label) => [label.key, labelValue(label)]);
  const { allowedGroups: _groups, window, ...otherFields } = readFields(own, DEPLOYMENT_FIELDS);
  return {
    allowedGroups: groups ?? ownGroups.texts(),
    targetSelector: labels.length === 0 ? {} : { matchLabels: Object.fromEntries(labels) },
    ...defined({ window, soakSeconds: own.get("soak").read(soakSeconds) }),
    ...otherFields,
  };
}

/**
 * Reports a validation error of the generated manifest at the Compose key that caused it.
 *
 * @returns whether the problem belongs to a key of the top-level `x-harmony-fleet`, and so was reported
 */
export function reportAtRolloutKey({ message, path }: ManifestProblem, root: Field): boolean {
  const [prefix = "", name = ""] = /^spec\.(\w+)(?:\.matchLabels)?\.?/.exec(path) ?? [];
  if (!Object.hasOwn(DEPLOYMENT_FIELDS, name)) return false;
  const own = root.get(EXTENSION_KEY);
  const short = new Map(Object.entries(SHORT_KEYS)).get(name) ?? name;
  own.get(own.get(name).isSet ? name : short).error(message.replace(prefix === path ? `${path}: ` : prefix, ""));
  return true;
}

function labelValue(label: Field): string | undefined {
  if (label.key === "matchLabels") return label.error("is not needed here; write the labels directly under selector");
  return label.isSet ? label.text() : label.error("needs a value, as in site: lab");
}

function soakSeconds(text: string): number {
  const value = parseSeconds(text);
  if (value > SOAK_MAX_S) throw new SyntaxError(`is ${text}, at most ${SOAK_MAX_S / 3_600}h`);
  return value;
}
