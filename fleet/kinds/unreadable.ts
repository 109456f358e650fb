/**
 * How a resource that cannot be read is shown, whatever its kind.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import type { UnreadableResource } from "../resource_store.ts";
import { conditionsSection, type Description, metadataFields } from "../kind.ts";
import { KINDS } from "./registry.ts";

export const UNREADABLE_EFFECT = "The operator ignores it, and devices keep what they run";

/** As it is stored, so that it can be corrected and applied. */
export function storedDocument({ problem: _, ...document }: UnreadableResource): Omit<UnreadableResource, "problem"> {
  return document;
}

export function describeUnreadable(resource: UnreadableResource, nowMs: number): Description {
  const { kind, metadata, problem, status } = resource;
  const { singular } = KINDS[kind];
  return {
    data: { [singular]: storedDocument(resource), state: "NotAccepted" },
    blocks: [
      { fields: [...metadataFields(metadata, nowMs), ["State", { text: "NotAccepted", tone: "bad" }]] },
      conditionsSection(status?.conditions, nowMs),
    ],
    advice: [{
      code: "NotAccepted",
      problem: `It cannot be read: ${problem}. ${UNREADABLE_EFFECT}`,
      steps: [
        `see what is stored: ${shell`fleetctl get ${singular} ${metadata.name} -o yaml`}`,
        "correct its manifest and apply it again",
      ],
    }],
  };
}
