/**
 * Container engine errors, as listed in `port.ts`. This is the only file that interprets Podman's error messages.
 *
 * @module
 */
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";

type EngineErrorCode =
  | "E_ENGINE_UNREACHABLE"
  | "E_ENGINE_TIMEOUT"
  | "E_ENGINE_NO_IMAGE"
  | "E_ENGINE_PULL"
  | "E_ENGINE_NAME_TAKEN"
  | "E_ENGINE_ADDRESS_TAKEN"
  | "E_ENGINE_NO_SECRET"
  | "E_ENGINE_NO_HARDWARE"
  | "E_ENGINE_NO_CONTAINER"
  | "E_ENGINE_DAMAGED"
  | "E_ENGINE_MOUNT_TABLE"
  | "E_ENGINE_REFUSED"
  | "E_ENGINE_ANSWER";

const ENVIRONMENT: ReadonlySet<EngineErrorCode> = new Set([
  "E_ENGINE_UNREACHABLE",
  "E_ENGINE_TIMEOUT",
  "E_ENGINE_PULL",
  "E_ENGINE_DAMAGED",
  "E_ENGINE_MOUNT_TABLE",
]);

export function engineError(code: EngineErrorCode, message: string, cause?: unknown): FleetError {
  const failureClass = ENVIRONMENT.has(code) ? "environment" : code === "E_ENGINE_ANSWER" ? "internal" : "policy";
  return new FleetError(toBoundedLine(message), { code, retry: "transient", failureClass, cause });
}

/**
 * Swallows the error if Podman refused a request or timed out, because other requests can still succeed. Rethrows it if
 * Podman is unreachable or the error is a bug.
 */
export function ignoreRefusal(error: unknown): asserts error is FleetError {
  if (!isFleetError(error) || error.code === "E_ENGINE_UNREACHABLE") throw error;
}

function toBoundedLine(message: string): string {
  // Truncate before matching: a response can be megabytes long.
  return bounded(message.slice(0, 4 * DETAIL_MAX_CHARS).replaceAll(/\s+/g, " ").trim());
}

/** A failed pull whose downloaded bytes are lost, so that the next pull must download them again. */
export class LostDownloadError extends FleetError {
  constructor(message: string, cause?: unknown) {
    super(toBoundedLine(message), { code: "E_ENGINE_PULL", retry: "transient", failureClass: "environment", cause });
  }
}

/** An image has a file whose owner is outside the IDs of rootless Podman. Another download would not help. */
export class UnmappedOwnerError extends FleetError {
  constructor(message: string) {
    super(toBoundedLine(message), { code: "E_ENGINE_PULL", retry: "transient", failureClass: "environment" });
  }
}

/** A registry has refused a pull because of its rate limit. */
export class RegistryLimitError extends FleetError {
  /**
   * The registry that imposed the rate limit. Undefined if only Podman reported the limit, since Podman does not say
   * which registry or mirror it asked.
   */
  readonly registry: string | undefined;

  constructor(message: string, registry?: string) {
    super(toBoundedLine(message), { code: "E_ENGINE_PULL", retry: "transient", failureClass: "environment" });
    this.registry = registry;
  }
}

/** A pull during which Podman sent no output. The link might be dead, or Podman might be waiting out a rate limit. */
export class SilentPullError extends FleetError {
  constructor(message: string) {
    super(toBoundedLine(message), { code: "E_ENGINE_PULL", retry: "transient", failureClass: "environment" });
  }
}

export class DiskFullError extends FleetError {
  /** The minimum additional disk space that is needed, in bytes; 0 if unknown. */
  readonly missingBytes: number;

  constructor(message: string, missingBytes = 0) {
    super(toBoundedLine(message), { code: "E_ENGINE_DISK_FULL", retry: "transient", failureClass: "environment" });
    this.missingBytes = missingBytes;
  }
}

/** Matches the messages for a full disk. The last one comes from SQLite, in which Podman 5 keeps its containers. */
const DISK_FULL = /no space left on device|disk quota exceeded|database or disk is full/i;
/** Captures the owner and the path of a file that Podman cannot unpack. */
const UNMAPPED_OWNER = /available in user namespace \(requested (\d+:\d+) for (.{1,4096}?)\): /;
/** The longest path that an error quotes, so that the cure still fits after it. */
const QUOTED_PATH_MAX_CHARS = 300;
const TOO_MANY_REQUESTS = /\btoomanyrequests:|\btoo many requests\b/i;

/**
 * Turns Podman's message about a failed pull into an error of the right class. For a full disk, only the phrase that
 * says so is kept: Podman puts it last, where truncating a long message would lose it.
 *
 * @param wasDownloading Whether Podman had begun to download layers. Podman discards unfinished layers
 */
export function pullFailure(image: string, text: string, wasDownloading = false): FleetError {
  const full = DISK_FULL.exec(text)?.[0];
  if (full !== undefined) return new DiskFullError(`Cannot pull ${image}: ${full}`);
  const [, owner, path] = UNMAPPED_OWNER.exec(text) ?? [];
  if (path !== undefined) {
    const file = bounded(path, QUOTED_PATH_MAX_CHARS);
    const problem = `${file} has the owner ${owner}, which is outside Podman's user IDs`;
    const cure = "chown the file to 65535 or less in the build step that adds it, or give Podman " +
      "ignore_chown_errors, as the current updater's package does; then retry the deployment";
    return new UnmappedOwnerError(`Cannot pull ${image}: ${problem}; waiting does not help, so ${cure}`);
  }
  const message = `Cannot pull ${image}: ${text}`;
  if (wasDownloading) return new LostDownloadError(message);
  return TOO_MANY_REQUESTS.test(text) ? new RegistryLimitError(message) : engineError("E_ENGINE_PULL", message);
}

/**
 * Whether `first` occurs before `then`. One regular expression with `.*` could take quadratic time, which is unsafe
 * because Podman's messages quote arbitrary input.
 */
function occursBefore(text: string, first: RegExp, then: string): boolean {
  return first.test(text.slice(0, Math.max(0, text.toLowerCase().lastIndexOf(then))));
}

/** Describes an unexpected HTTP status that came without a message. */
function describeBareStatus(status: number): string {
  if (status >= 400) return `Podman refused with HTTP status ${status}, and gave no reason`;
  return `unexpected response from Podman (HTTP status ${status}); the agent may not support this version of Podman`;
}

/** Classifies an error response. `what` is the operation, such as "create web.app". */
export function refusalOf(what: string, status: number, text: string): FleetError {
  const message = `Cannot ${what}: ${text === "" ? describeBareStatus(status) : text}`;
  // Podman 4.3 returns 500 where later versions return 404 or 409, so match on the message.
  if (
    occursBefore(text, /\bname\b/i, "already in use") ||
    /container already exists|UNIQUE constraint failed: ContainerConfig\.Name/i.test(text)
  ) {
    return engineError("E_ENGINE_NAME_TAKEN", message);
  }
  // The first wording is from the network backend netavark, and the second from its predecessor CNI.
  if (/requested ip address \S{1,64} is (?:already allocated|not available)/i.test(text)) {
    return engineError("E_ENGINE_ADDRESS_TAKEN", message);
  }
  if (/no such image|image not known/i.test(text) || occursBefore(text, /unable to find /i, "image")) {
    return engineError("E_ENGINE_NO_IMAGE", message);
  }
  if (/no such secret/i.test(text)) {
    const name = /name or id "([\w.-]{1,64})"/.exec(text)?.[1];
    return engineError("E_ENGINE_NO_SECRET", name ? `Cannot ${what}: the device has no secret ${name}` : message);
  }
  if (/\bstatfs \/dev\/\S{1,512}: no such file/i.test(text)) return engineError("E_ENGINE_NO_HARDWARE", message);
  if (/no such container|no container with name or id/i.test(text)) {
    return engineError("E_ENGINE_NO_CONTAINER", message);
  }
  // Both messages mean a damaged layer. The `readlink` error occurs if the layer's `lower` file, which should name the
  // symlinks to the layers below, is empty: Podman then tries to read its storage folder as a symlink.
  if (occursBefore(text, /\breadlink /i, ": invalid argument") || /layer not known/i.test(text)) {
    return engineError("E_ENGINE_DAMAGED", message);
  }
  return DISK_FULL.test(text) ? new DiskFullError(message) : engineError("E_ENGINE_REFUSED", message);
}

/**
 * Whether Podman refused a request because of a full disk or for an unrecognized reason. Unlike "no such image", such
 * an error proves nothing about the container or image.
 */
export function isOtherRefusal(error: unknown): boolean {
  return isFleetError(error, "E_ENGINE_REFUSED") || error instanceof DiskFullError;
}

/** Whether Podman has refused a `net.*` setting, because the container would share the device's network. */
export function isHostNetworkRefusal(error: unknown): boolean {
  return isFleetError(error, "E_ENGINE_REFUSED") && /Network Namespace set to host/i.test(error.message);
}

/** Whether Podman has refused a host name, because `containers.conf` gives every container the device's name. */
export function isHostnameRefusal(error: unknown): boolean {
  return isFleetError(error, "E_ENGINE_REFUSED") && /host UTS namespace/i.test(error.message);
}

/** Whether pasta, which connects the rootless containers of Podman 5, has found a published port taken. */
export function isPortTakenForPasta(error: unknown): boolean {
  return isFleetError(error, "E_ENGINE_REFUSED") && occursBefore(error.message, /\bpasta failed/, "already in use");
}

/** Whether the message of a failed start blames a host port, which is taken or not allowed. */
export function namesTakenPort(message: string): boolean {
  return /address already in use|failed to bind port|cannot expose privileged port/i.test(message);
}

/**
 * Whether a command's standard error ends with Podman's report of a broken connection to the command. That happens if
 * the command exits with input unread. Podman then drops the output that it has not yet passed on.
 */
export function isAttachBroken(stderrTail: string): boolean {
  return /Error: (read|write) unixpacket .*\/attach: .*\n$/.test(stderrTail);
}
