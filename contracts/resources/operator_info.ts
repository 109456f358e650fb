/**
 * The operator's record of its version, and of the fields that it knows. It is in the NATS bucket `fleet-resources`,
 * which exists even if the resources are stored in Kubernetes.
 *
 * @module
 */
import { type Decoded, integer, list, object, optional } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";

export const OPERATOR_INFO_KEY = "operator.info";

export const operatorInfo = object({
  version: shortText,
  form: shortText,
  /** See {@link OPERATOR_CAPABILITIES}. */
  capabilities: optional(list(shortText, 64)),
  /** The operator's setting `groups.source`. */
  groupSource: optional(shortText),
  /** The newest schema of desired-state entries that the operator knows. Version 0.5.0 omits it. */
  entrySchema: optional(integer(1)),
  /** The spec fields outside a workload that the operator knows, such as `Device.hold.until`. Version 0.5.0 omits it. */
  specFields: optional(list(shortText, 1_024)),
});
export type OperatorInfo = Decoded<typeof operatorInfo>;

/** Only `fleetctl` 0.5.0 reads these. Without them, it refuses `init` and `checkout`, and warns of other features. */
export const OPERATOR_CAPABILITIES = ["RebootV1", "ChangeWindowV1", "EmptyGroupDelayV1", "EntrySchemaV6"];
