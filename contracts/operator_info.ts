/**
 * The operator's record of its version. It is in `fleet-resources`, which exists with either store.
 *
 * @module
 */
import { type Decoded, object } from "./codec.ts";
import { shortText } from "./formats.ts";

export const OPERATOR_INFO_KEY = "operator.info";

export const operatorInfo = object({ version: shortText, form: shortText });
export type OperatorInfo = Decoded<typeof operatorInfo>;
