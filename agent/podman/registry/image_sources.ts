/**
 * Where Podman would get an image, by the rules of containers-registries.conf(5) and containers-policy.json(5).
 *
 * The list of registries and mirrors comes from Podman's API, so the agent needs no TOML parser.
 *
 * @module
 */
import { type Decoded, flag, list, map, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { registryOf } from "../../../contracts/containers/secrets.ts";
import { type ImageName, normalizeReference, splitReference } from "../../../lib/oci/image_name.ts";
import { anyString } from "../api/podman_answers.ts";

const endpoint = { Location: anyString, Insecure: flag };
/** A `[[registry]]` table from `registries.conf`, as Podman's API reports it. */
export const registryRule = object({
  ...endpoint,
  Prefix: anyString,
  Blocked: flag,
  MirrorByDigestOnly: flag,
  Mirrors: optional(nullable(list(object({ ...endpoint, PullFromMirror: optional(anyString) }), 4_096))),
});
export type RegistryRule = Decoded<typeof registryRule>;

export interface ImageSource extends ImageName {
  /** Whether plain HTTP is allowed. */
  readonly isInsecure: boolean;
}

/** Returns how many characters of an image reference a prefix from `registries.conf` matches; 0 for no match. */
function coveredChars(reference: string, prefix: string): number {
  if (prefix.startsWith("*.")) {
    const host = registryOf(reference).replace(/:\d+$/, "");
    return host.endsWith(prefix.slice(1)) ? host.length : 0;
  }
  return reference.startsWith(prefix) && /^[:/@]?$/.test(reference.charAt(prefix.length)) ? prefix.length : 0;
}

function sourceOf(reference: string, isInsecure: boolean): ImageSource {
  return { ...splitReference(reference), isInsecure };
}

function ruleFor(reference: string, rules: readonly RegistryRule[]): RegistryRule | undefined {
  const matching = rules.filter(({ Prefix }) => coveredChars(reference, Prefix) > 0);
  return matching.sort((a, b) => b.Prefix.length - a.Prefix.length)[0];
}

/**
 * Lists where Podman would look for an image, in order: first the mirrors, and then the registry. Blocked sources are
 * left out.
 *
 * @param image A reference with a tag or a digest, but not both
 */
export function imageSources(image: string, rules: readonly RegistryRule[]): ImageSource[] {
  const reference = normalizeReference(image);
  const rule = ruleFor(reference, rules);
  if (rule === undefined) return [sourceOf(reference, false)];
  const isByDigest = reference.includes("@");
  const mirrors = (rule.Mirrors ?? []).filter(({ PullFromMirror }) =>
    isByDigest ? PullFromMirror !== "tag-only" : PullFromMirror !== "digest-only" && !rule.MirrorByDigestOnly
  );
  const rest = reference.slice(coveredChars(reference, rule.Prefix));
  const endpoints = rule.Blocked ? mirrors : [...mirrors, rule];
  return endpoints.flatMap(({ Insecure, Location }) => {
    const rewritten = Location ? Location + rest : reference;
    return ruleFor(rewritten, rules)?.Blocked ? [] : [sourceOf(rewritten, Insecure)];
  });
}

/** Whether `source` is on the registry named in `image`. A mirror elsewhere must not get that registry's login. */
export function isOwnRegistry(image: string, source: ImageSource): boolean {
  return source.registry === registryOf(normalizeReference(image));
}

/** A repository's name and those of the namespaces above it, down to the registry. */
export function namespacesOf({ registry, repository }: Pick<ImageSource, "registry" | "repository">): string[] {
  const parts = [registry, ...repository.split("/")];
  return parts.map((_, dropped) => parts.slice(0, parts.length - dropped).join("/"));
}

const requirements = list(object({ type: anyString }), 4_096);
export const signaturePolicy = object({
  default: requirements,
  transports: optional(object({ docker: optional(map(anyString, requirements, 4_096)) })),
});

/** What a signature policy says about an image before its signatures are read. Only Podman can resolve `unknown`. */
export type PolicyVerdict = "accept" | "reject" | "unknown";

export function policyVerdict(image: string, policy: Decoded<typeof signaturePolicy>): PolicyVerdict {
  const reference = normalizeReference(image);
  const labels = registryOf(reference).replace(/:\d+$/, "").split(".");
  const domains = labels.slice(1).map((_, index) => `*.${labels.slice(index + 1).join(".")}`);
  const scopes = [reference, ...namespacesOf(sourceOf(reference, false)), ...domains, ""];
  const byScope = new Map(Object.entries(policy.transports?.docker ?? {}));
  const required = scopes.map((scope) => byScope.get(scope)).find((found) => found !== undefined) ?? policy.default;
  if (required.some(({ type }) => type === "reject")) return "reject";
  const isUnconditional = required.length > 0 && required.every(({ type }) => type === "insecureAcceptAnything");
  return isUnconditional ? "accept" : "unknown";
}
