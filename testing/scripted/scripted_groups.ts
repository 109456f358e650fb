/**
 * A source of groups whose answers a test makes.
 *
 * @module
 */
import type { GroupAnswers, GroupSource } from "../../operator/cache/group_source.ts";

/**
 * Makes a source that nobody need follow.
 *
 * @param groupsOf Its answers
 * @param read What the source itself says, where that differs from what was followed. Default the same
 */
export function scriptedGroups(
  groupsOf: GroupAnswers["groupsOf"],
  read: GroupAnswers["groupsOf"] = groupsOf,
): GroupSource {
  return {
    groupsOf,
    read: () => Promise.resolve({ groupsOf: read }),
    isMissing: () => false,
    run: () => Promise.resolve(),
    onChange: () => () => {},
  };
}
