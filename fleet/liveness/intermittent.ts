/**
 * The label for devices that go offline at unpredictable times, such as vehicles. Their silence alone is no sign of
 * trouble.
 *
 * @module
 */

export const INTERMITTENT_LABEL = "intermittent";
/** The value that the `intermittent` label must have to take effect. */
export const INTERMITTENT_VALUE = "true";

/**
 * Whether a device has the label `intermittent=true`. The argument is its metadata, or anything else with its labels.
 */
export function isIntermittent({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return labels[INTERMITTENT_LABEL] === INTERMITTENT_VALUE;
}
