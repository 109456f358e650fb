/**
 * The system's only error class.
 *
 * Adapters convert foreign errors to a `FleetError`, and invalid input raises one. Expected outcomes (not found, not
 * needed, rejected by a rule) are returned as union values instead.
 *
 * @module
 */

/**
 * How a caller should react: `transient` may succeed on retry, `permanent` needs different input, and `fatal` leaves
 * the process or its disk in an unknown state, so the process exits and recovers from disk.
 */
export type RetryClass = "transient" | "permanent" | "fatal";

/** Categories of upgrade failure, for on-call triage. */
export const FAILURE_CLASSES = ["version", "environment", "policy", "internal"] as const;

/** One of {@link FAILURE_CLASSES}. */
export type FailureClass = (typeof FAILURE_CLASSES)[number];

/** Options of a {@link FleetError}. */
export interface FleetErrorOptions {
  /** A stable, machine-readable code, such as `E_DECODE`. */
  readonly code: string;
  /** Whether the caller may retry, needs different input, or must exit. Default `permanent`. */
  readonly retry?: RetryClass;
  /** How the failure is classified when it ends an upgrade. Default `internal`. */
  readonly failureClass?: FailureClass;
  /** Dotted path of the offending field, when the input was a document. */
  readonly field?: string;
  /** The error that caused this one. */
  readonly cause?: unknown;
}

/** A typed error with a stable code; the message is one clear line without a final period. */
export class FleetError extends Error {
  /** The name of the error class, for logs that see only names. */
  override readonly name = "FleetError";
  /** A stable, machine-readable code, such as `E_DECODE`. */
  readonly code: string;
  /** Whether the caller may retry, needs different input, or must exit. */
  readonly retry: RetryClass;
  /** How the failure is classified when it ends an upgrade. */
  readonly failureClass: FailureClass;
  /** Dotted path of the offending field, when the input was a document. */
  readonly field: string | undefined;

  /**
   * Creates an error.
   *
   * @param message One clear line that names the field, the problem and the limit
   * @param options Code and classes
   */
  constructor(message: string, options: FleetErrorOptions) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = options.code;
    this.retry = options.retry ?? "permanent";
    this.failureClass = options.failureClass ?? "internal";
    this.field = options.field;
  }
}

/**
 * Whether a value is a {@link FleetError}, and, when a code is given, one with that code.
 *
 * @param error What was caught
 * @param code The code to look for
 */
export function isFleetError(error: unknown, code?: string): error is FleetError {
  return error instanceof FleetError && (code === undefined || error.code === code);
}

/**
 * One line of text for any thrown value, for logs and status fields.
 *
 * @param error What was caught
 */
export function errorText(error: unknown): string {
  const text = error instanceof Error ? error.message : textOf(error);
  const cause = error instanceof Error && error.cause instanceof Error ? error.cause.message : "";
  const whole = cause !== "" && !text.includes(cause) ? `${text}: ${cause}` : text;
  return whole.replaceAll(/\s+/g, " ").trim();
}

/** Describes a thrown value. Anything can be thrown, including objects that cannot be converted to a string. */
function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return "an unprintable thrown value";
  }
}
