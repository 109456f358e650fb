/**
 * Recognises read-only NATS logins on the client. The server enforces their limits, so this module only makes a refusal
 * quick and clear.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_PREFIX, READ_ONLY_USER, streamName } from "../../contracts/subjects.ts";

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

/**
 * Whether a read-only login's request to `subject` would time out instead of getting a refusal. The login's account
 * maps the JetStream API to another prefix. The server's refusal names the mapped subject, so the client cannot match
 * it to the request.
 */
export function isRefusedSilently(subject: string): boolean {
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
