/**
 * The string formats that several members of a container share.
 *
 * @module
 */
import { type Decoder, text } from "../core/codec.ts";
import { CONTAINER_NAME_MAX_CHARS, ENVIRONMENT_NAME_MAX_CHARS, VOLUME_PATH_MAX_CHARS } from "../core/limits.ts";

/** Decodes the name of a container within its deployment: one lower-case DNS label. */
export const containerName: Decoder<string> = text({
  what: "a container name (lower-case letters, digits and inner hyphens)",
  maxChars: CONTAINER_NAME_MAX_CHARS,
  pattern: /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/,
});

export const environmentName = text({
  what: "the name of an environment variable",
  maxChars: ENVIRONMENT_NAME_MAX_CHARS,
  pattern: /^[A-Za-z_][A-Za-z0-9_.-]*$/,
});

export const containerPath = text({
  what: "an absolute path without colons, commas and control characters",
  maxChars: VOLUME_PATH_MAX_CHARS,
  // deno-lint-ignore no-control-regex -- control characters are what it refuses
  pattern: /^\/[^\u0000-\u001f\u007f:,]*$/,
  check: (value) =>
    value.split("/").some((part) => part === ".." || part === ".") ? "must not contain . or .. segments" : undefined,
});

/** The CEL rule with which Kubernetes rejects `.` and `..` segments, as {@link containerPath} does. */
export const NO_DOT_SEGMENTS = { rule: "!self.matches('/[.][.]?(/|$)')", message: "must not contain . or .. segments" };

/**
 * The pattern of a path's segment other than `.` and `..`. A pattern is used instead of a CEL rule, because the
 * Kubernetes API server multiplies a rule's cost by the size limits of all enclosing lists.
 */
const SEGMENT = String.raw`/\.*[^\u0000-\u001f\u007f:,/.][^\u0000-\u001f\u007f:,/]*`;
const SEGMENTS = `(?:${SEGMENT})+`;

/**
 * Decodes the target of a mount. Only the canonical spelling is accepted, so that two paths can be compared as text.
 */
export const mountTarget = text({
  what: "an absolute path without a final slash, . or .. segments, colons and commas",
  maxChars: VOLUME_PATH_MAX_CHARS,
  pattern: new RegExp(`^${SEGMENTS}$`),
});

/** Decodes the path of a file that lies directly in a volume's root. No folder, and so no link, can lead to it. */
export const fileInRoot = text({
  what: "a slash and a file's name, without colons and commas",
  maxChars: VOLUME_PATH_MAX_CHARS,
  pattern: new RegExp(`^${SEGMENT}$`),
});

/** Like {@link SEGMENTS}, but allows colons, which every link in a `by-path` folder has. */
const DEVICE_SEGMENTS = String.raw`(?:/\.*[^\u0000-\u001f\u007f,/.][^\u0000-\u001f\u007f,/]*)+`;

export const devicePath = text({
  what: "a path under /dev without a final slash, . or .. segments and commas",
  maxChars: VOLUME_PATH_MAX_CHARS,
  pattern: new RegExp(`^/dev${DEVICE_SEGMENTS}$`),
});

export const deviceTarget = text({
  what: "an absolute path without a final slash, . or .. segments and commas",
  maxChars: VOLUME_PATH_MAX_CHARS,
  pattern: new RegExp(`^${DEVICE_SEGMENTS}$`),
});

/** The parent folders of a path, nearest first, without the root. */
export function parentsOf(path: string): string[] {
  const parents: string[] = [];
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) parents.push(path.slice(0, end));
  return parents;
}

/** The index of the first item that repeats an earlier one. Undefined if all items differ. */
export function firstRepeated(items: readonly string[]): number | undefined {
  const index = items.findIndex((item, at) => items.indexOf(item) !== at);
  return index < 0 ? undefined : index;
}

/** Maximum number of hardware paths that root may allow containers to use. */
export const ALLOWED_DEVICES_MAX = 32;
/**
 * Decodes a hardware path that root has granted to containers. The grant covers everything below the path, and a final
 * `*` stands for any ending.
 */
export const allowedDevice: Decoder<string> = text({
  what: "a path below /dev",
  maxChars: 128,
  pattern: /^\/dev\/[!-~]+$/,
});
