/**
 * The names of container images, such as `registry.example/shop/api:2`, as container engines interpret them.
 *
 * @module
 */

export interface ImageName {
  /** The registry's name as used in references, logins and `certs.d`, such as `docker.io`. */
  readonly registry: string;
  readonly repository: string;
  /** The tag or digest. */
  readonly target: string;
}

/**
 * Returns the canonical form of an image reference. Docker Hub has two names, and keeps the images without an owner
 * under `library`.
 */
export function normalizeReference(reference: string): string {
  return reference.replace(/^index\.docker\.io\//, "docker.io/").replace(/^docker\.io\/(?=[^/]+$)/, "$&library/");
}

/** Splits a valid reference. If it has both a tag and a digest, the digest wins. */
export function splitReference(reference: string): ImageName {
  const [, registry = "", repository = "", target = ""] = /^([^/]+)\/([^:@]+)(?:[^@]*@|:)(.+)$/.exec(reference) ?? [];
  return { registry, repository, target };
}

/** The host that serves a registry's API. */
export function apiHostOf(registry: string): string {
  return registry === "docker.io" ? "registry-1.docker.io" : registry;
}
