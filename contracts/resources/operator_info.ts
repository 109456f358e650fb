/**
 * The operator's record of its version. It is in the NATS bucket `fleet-resources`, which exists even if the resources
 * are stored in Kubernetes.
 *
 * @module
 */
import { type Decoded, list, object, optional } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";

export const OPERATOR_INFO_KEY = "operator.info";

export const operatorInfo = object({
  version: shortText,
  form: shortText,
  /** What this operator can do that an operator of the same version number may lack. Earlier operators list nothing. */
  capabilities: optional(list(shortText, 64)),
  /** The operator's setting `groups.source`. Earlier operators omit it. */
  groupSource: optional(shortText),
});
export type OperatorInfo = Decoded<typeof operatorInfo>;

/** The capability of an operator that keeps to a deployment's `spec.window`. */
export const CHANGE_WINDOW_V1 = "ChangeWindowV1";

/**
 * The capability of an operator that delays removing a deployment from devices after an edit that adds an empty group
 * to the deployment.
 */
export const EMPTY_GROUP_DELAY_V1 = "EmptyGroupDelayV1";

/** The capability of an operator that hands a container's `init` and a volume's `checkout` to devices. */
export const ENTRY_SCHEMA_V6 = "EntrySchemaV6";
