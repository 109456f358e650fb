/**
 * Container image references.
 *
 * @module
 */
import { type Decoder, text } from "../core/codec.ts";
import { IMAGE_MAX_CHARS } from "../core/limits.ts";
import { withRules, withSchema } from "../core/schema.ts";

const HOST = "[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*(?::[0-9]{1,5})?";
const COMPONENT = "[a-z0-9]+(?:(?:\\.|__?|-+)[a-z0-9]+)*";
const IMAGE_REGEXP = new RegExp(
  `^(${HOST})/${COMPONENT}(?:/${COMPONENT})*(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$`,
);
const WHAT = "an image with its registry, such as registry.example/app:1.4";

const imageText = text({
  what: WHAT,
  maxChars: IMAGE_MAX_CHARS,
  check: (value) => {
    const found = IMAGE_REGEXP.exec(value);
    if (found === null) return wrongPart(value);
    const [, host = "", tag, digest] = found;
    if (!/[.:]/.test(host) && host !== "localhost") return `names no registry: ${host} has neither a dot nor a port`;
    return tag === undefined && digest === undefined ? "has neither a tag nor a digest" : undefined;
  },
});
/**
 * Decodes a fully qualified image reference. It needs a registry (`localhost/` for local images), because devices have
 * no search list, and a tag or digest. If it has both, the digest wins.
 */
export const image: Decoder<string> = withRules(withSchema({ pattern: IMAGE_REGEXP.source }, imageText), {
  rule: "self.matches('^(localhost/|[^/]*[.:].*/)')",
  message: "must name a registry",
}, { rule: "self.matches(':[^/]*$')", message: "must have a tag or a digest" });

/** Says which part of an image reference is invalid, if that can be identified. */
function wrongPart(value: string): string {
  const scheme = /^[a-z]+:\/\//i.exec(value)?.[0];
  if (scheme !== undefined) return `must begin with the registry, without ${scheme}`;
  if (/\s/.test(value)) return "must not contain whitespace";
  const [named = "", digest] = value.split("@", 2);
  if (digest !== undefined && !/^sha256:[0-9a-f]{64}$/.test(digest)) {
    return "has a digest that is not sha256: and 64 lower-case hexadecimal digits";
  }
  // A colon before the last slash introduces the registry's port.
  const [, path = "", tag] = /^(.*?)(?::([^/]*))?$/s.exec(named) ?? [];
  if (/[A-Z]/.test(path)) return `has capital letters before its tag, must be ${path.toLowerCase().slice(0, 128)}`;
  if (tag !== undefined && new RegExp(`^${HOST}/${COMPONENT}(?:/${COMPONENT})*$`).test(path)) {
    return "has an invalid tag: use up to 128 letters, digits and . _ -, not starting with a dot or hyphen";
  }
  return `is not ${WHAT}`;
}
