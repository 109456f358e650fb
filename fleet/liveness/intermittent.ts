/**
 * The label for devices that go offline at unpredictable times, such as vehicles. Their silence alone is no sign of
 * trouble.
 *
 * @module
 */

export const INTERMITTENT_LABEL = "intermittent";
/** The value of the `intermittent` label that messages suggest. */
export const INTERMITTENT_VALUE = "true";

const YES_REGEXP = /^(?:true|yes|y|on|1)$/i;
const NO_REGEXP = /^(?:false|no|n|off|0)$/i;

/**
 * Whether a device has the label `intermittent=true`, or another usual spelling such as `yes`. The argument is its
 * metadata, or anything else with its labels.
 */
export function isIntermittent({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return YES_REGEXP.test(labels[INTERMITTENT_LABEL] ?? "");
}

/**
 * Explains why a label that resembles `intermittent=true` has no effect. Undefined for any other label. An unclear
 * value does not count as true, because a wrong guess would hide an outage for a week.
 */
export function intermittentProblem([label, value]: readonly [string, string]): string | undefined {
  if (label.toLowerCase() !== INTERMITTENT_LABEL || NO_REGEXP.test(value)) return undefined;
  if (isIntermittent({ labels: { [label]: value } })) return undefined;
  return `${label}=${value} does not mark a device as intermittent; write ${INTERMITTENT_LABEL}=${INTERMITTENT_VALUE}`;
}
