/**
 * Keeps destructive commands out of Commander's "Did you mean". Spelling is no guide to intent: `revive` is close to
 * `revoke`, and whoever trusts the guess takes a device out of the fleet.
 *
 * @module
 */

/** The commands and options whose purpose is to remove or lock out something, or to override a refusal. */
const DESTRUCTIVE = new Set([
  "delete",
  "replace",
  "restore",
  "retire",
  "revoke",
  "--allow-lockout",
  "--force",
  "--no-help-desk",
  "--no-viewers",
  "--prune",
  "--replace",
  "--with-intents",
  "--withdraw",
  "--yes",
]);

/**
 * Removes destructive commands and options from the suggestions in an error message.
 *
 * @param message One of Commander's errors
 */
export function withoutDestructiveSuggestions(message: string): string {
  return message.replace(/\n\(Did you mean (?:one of )?(.+)\?\)$/m, (_, names: string) => {
    const harmless = names.split(", ").filter((name) => !DESTRUCTIVE.has(name));
    if (harmless.length === 0) return "";
    return `\n(Did you mean ${harmless.length > 1 ? "one of " : ""}${harmless.join(", ")}?)`;
  });
}
