/**
 * Recognises read-only NATS logins on the client. The server enforces their limits, so this module only makes a refusal
 * quick and clear.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_PREFIX, READ_ONLY_USER, streamName } from "../../contracts/subjects.ts";

/**
 * The subject prefix under which read-only users reach the JetStream API. Their clients use the standard prefix, and
 * NATS rewrites it to this one.
 */
export const VIEWER_API_PREFIX = "$JS.view.API";

const READ_REGEXP =
  /^\$JS\.API\.(?:DIRECT\.GET|STREAM\.MSG\.GET|STREAM\.INFO|CONSUMER\.CREATE|CONSUMER\.DELETE)\.([^.]+)/;

/** The NATS user name for a person who may only read. */
export function viewerUser(name: string): string {
  return `${name}@viewers`;
}

/** Returns the user name if the login is read-only, and otherwise undefined. */
export function readOnlyUser({ user }: { readonly kind: string; readonly user?: string }): string | undefined {
  return user === READ_ONLY_USER || user?.endsWith(viewerUser("")) ? user : undefined;
}

/** Returns the subject that a read-only login has sent, given the rewritten one that the server's refusal names. */
export function subjectAsSent(denied: string): string {
  return denied.startsWith(`${VIEWER_API_PREFIX}.`) ? API_PREFIX + denied.slice(VIEWER_API_PREFIX.length) : denied;
}

/** Whether the server refuses every read-only login this request, so that sending it would only fill the server's log. */
export function isAlwaysRefused(subject: string): boolean {
  const [, stream] = READ_REGEXP.exec(subject) ?? [];
  return subject.startsWith(`${API_PREFIX}.`) &&
    !BUCKET_SPECS.some(({ confidential, name }) => !confidential && streamName(name) === stream);
}

export class ReadOnlyError extends FleetError {
  readonly user: string;

  constructor(what: string, user: string) {
    super(`Cannot ${what}: permission denied, because ${user} is a read-only login`, {
      code: "E_BUS_AUTH",
      retry: "transient",
      failureClass: "environment",
    });
    this.user = user;
  }
}
