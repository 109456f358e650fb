/**
 * The string formats that every document shares: ids, versions, digests, names, times.
 *
 * @module
 */
import { type Decoder, list, map, oneOf, text } from "./codec.ts";
import {
  DETAIL_MAX_CHARS,
  DEVICE_ID_MAX_CHARS,
  GROUP_NAME_MAX_CHARS,
  GROUPS_MAX,
  LABEL_KEY_MAX_CHARS,
  LABEL_VALUE_MAX_CHARS,
  LABELS_MAX,
  PATH_MAX_CHARS,
  RESOURCE_NAME_MAX_CHARS,
  SHORT_TEXT_MAX_CHARS,
  VERSION_MAX_CHARS,
} from "./limits.ts";
import { withRules, withSchema } from "./schema.ts";

/** Architectures that artifacts are built for, as `uname -m` names them. */
export const ARCHITECTURES = ["x86_64", "aarch64"] as const;
/** One of {@link ARCHITECTURES}. */
export type Architecture = (typeof ARCHITECTURES)[number];
/** Decodes an architecture. */
export const architecture: Decoder<Architecture> = oneOf(ARCHITECTURES);

/** Build types of an agent: a compiled program, or a script that runs on an installed `deno`. */
export const BINARY_FORMS = ["compiled", "script"] as const;
/** One of {@link BINARY_FORMS}. */
export type BinaryForm = (typeof BINARY_FORMS)[number];
/** Decodes a build type. */
export const binaryForm: Decoder<BinaryForm> = oneOf(BINARY_FORMS);

/** Decodes a device id: one lower-case DNS label, the only form that is safe in a NATS subject. */
export const deviceId: Decoder<string> = text({
  what: "a device id (lower-case letters, digits and inner hyphens)",
  maxChars: DEVICE_ID_MAX_CHARS,
  pattern: /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/,
});

/** Decodes a UUID in its one canonical spelling: lower case, RFC 9562 variant, version 1 to 8. */
export const uuid: Decoder<string> = text({
  what: "a lower-case UUID",
  maxChars: 36,
  pattern: /^[0-9a-f]{8}-[0-9a-f]{4}-[1-8][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/,
});

const NUMERIC = "(?:0|[1-9][0-9]*)";
const PRERELEASE = `(?:${NUMERIC}|[0-9]*[A-Za-z-][0-9A-Za-z-]*)`;
const BUILD = "[0-9A-Za-z-]+";

/** Decodes a SemVer 2.0.0 version of at most 64 characters. It is the only external input that ends up in a path. */
export const version: Decoder<string> = text({
  what: "a semantic version such as 1.4.0",
  maxChars: VERSION_MAX_CHARS,
  pattern: new RegExp(
    `^${NUMERIC}\\.${NUMERIC}\\.${NUMERIC}(?:-${PRERELEASE}(?:\\.${PRERELEASE})*)?(?:\\+${BUILD}(?:\\.${BUILD})*)?$`,
  ),
});

/** Decodes a SHA-256 as 64 lower-case hexadecimal digits. */
export const sha256Hex: Decoder<string> = text({
  what: "a SHA-256 in lower-case hexadecimal",
  maxChars: 64,
  pattern: /^[0-9a-f]{64}$/,
});

/**
 * Matches a valid time on days 1 to 28, which every month has. Such a timestamp needs no costly check with `Date`, and
 * nearly all timestamps match.
 */
const PLAINLY_VALID = /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|1\d|2[0-8])T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d/;

const instantText = text({
  what: "a UTC time such as 2026-01-31T12:00:00.000Z",
  maxChars: 24,
  pattern: /^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$/,
  check: (value) => {
    if (PLAINLY_VALID.test(value)) return undefined;
    const time = new Date(value);
    // The runtime accepts 30 February and 24:00, and rolls them over to another day.
    return Number.isNaN(time.getTime()) || time.toISOString() !== value ? "is not a valid date and time" : undefined;
  },
});
/** Decodes an instant as RFC 3339 in UTC with milliseconds, the form of `Date.prototype.toISOString`. */
export const instant: Decoder<string> = withSchema({ format: "date-time" }, instantText);

/** Decodes a resource name: a lower-case DNS subdomain, as in Kubernetes. */
export const resourceName: Decoder<string> = text({
  what: "a resource name (lower-case letters, digits, inner hyphens and dots)",
  maxChars: RESOURCE_NAME_MAX_CHARS,
  pattern: /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$/,
});

/** Decodes the name of a Kubernetes namespace. */
export const namespaceName: Decoder<string> = text({
  what: "a namespace (lower-case letters, digits and inner -)",
  maxChars: 63,
  pattern: /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/,
});

/** Decodes a group name. */
export const groupName: Decoder<string> = text({
  what: "a group name (letters, digits and . _ : / -)",
  maxChars: GROUP_NAME_MAX_CHARS,
  pattern: /^[A-Za-z0-9](?:[A-Za-z0-9._:/-]*[A-Za-z0-9])?$/,
});
/** Decodes a list of groups, which may be empty. */
export const groups: Decoder<string[]> = list(groupName, GROUPS_MAX);

/** Decodes the key of a label. */
export const labelKey: Decoder<string> = text({
  what: "a label key such as site or example.com/site",
  maxChars: LABEL_KEY_MAX_CHARS,
  pattern: /^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?\/)?[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/,
  check: (value) =>
    value.lastIndexOf("/") > RESOURCE_NAME_MAX_CHARS
      ? `has a prefix longer than ${RESOURCE_NAME_MAX_CHARS} characters`
      : undefined,
});
const labelValue = text({
  what: "a label value (letters, digits and inner . _ -)",
  maxChars: LABEL_VALUE_MAX_CHARS,
  minChars: 0,
  pattern: /^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?)?$/,
});
/** Decodes labels as in Kubernetes. */
export const labels: Decoder<Record<string, string>> = withRules(map(labelKey, labelValue, LABELS_MAX), {
  rule: `self.all(key, key.indexOf('/') <= ${RESOURCE_NAME_MAX_CHARS})`,
  message: `must not have a key prefix longer than ${RESOURCE_NAME_MAX_CHARS} characters`,
});

/** Decodes a reason: PascalCase, as conditions and typed reasons use it. */
export const reason: Decoder<string> = text({
  what: "a PascalCase reason",
  maxChars: SHORT_TEXT_MAX_CHARS,
  pattern: /^[A-Z][A-Za-z0-9]*$/,
});

/** Decodes a detail or error message of at most 1,024 characters. */
export const detail: Decoder<string> = text({ what: "text", maxChars: DETAIL_MAX_CHARS, minChars: 0 });

/** Decodes a short text without control characters: an OS name, a unit, a host. */
export const shortText: Decoder<string> = text({
  what: "one line of text",
  maxChars: SHORT_TEXT_MAX_CHARS,
  minChars: 0,
  // deno-lint-ignore no-control-regex -- control characters are what it refuses
  pattern: /^[^\u0000-\u001f\u007f]*$/,
});

/** Decodes an absolute path without `.` or `..` segments. */
export const absolutePath: Decoder<string> = text({
  what: "an absolute path",
  maxChars: PATH_MAX_CHARS,
  pattern: /^\//,
  check: (value) => {
    if (value.includes("\0")) return "must not contain a NUL character";
    return value.split("/").some((part) => part === ".." || part === ".")
      ? "must not contain . or .. segments"
      : undefined;
  },
});

/**
 * Truncates a string, so that an overlong message is shortened rather than rejected.
 *
 * @param value The text
 * @param maxChars Maximum length. Default {@link DETAIL_MAX_CHARS}
 */
export function bounded(value: string, maxChars: number = DETAIL_MAX_CHARS): string {
  if (value.length <= maxChars) return value;
  const cut = value.slice(0, maxChars - 1);
  // A lone high surrogate at the cut would make the text invalid UTF-16, which canonical JSON refuses.
  return `${/[\ud800-\udbff]$/.test(cut) ? cut.slice(0, -1) : cut}…`;
}

/** A time in the form that {@link instant} decodes. */
export function instantAt(atMs: number): string {
  return new Date(atMs).toISOString();
}
