/**
 * What the conformance suite of service managers needs of an adapter.
 *
 * @module
 */
import type { ServiceManager } from "../../updater/services/service_manager.ts";
import type { ServiceProgram } from "../fakes/service_program.ts";

/** A service manager with its one service, not running. */
export interface ServiceSubject extends AsyncDisposable {
  readonly manager: ServiceManager;
  /** What the service's program does from its next start on. */
  use(program: ServiceProgram): Promise<void>;
  /** Kills the running main process. */
  crash(): Promise<void>;
  /** How often the program has been started. */
  starts(): Promise<number>;
  /** Living processes of the service. */
  living(): Promise<number>;
}

/** Bounds that a case asks for, in ms. */
export interface SubjectBounds {
  readonly startTimeoutMs: number;
  readonly stopTimeoutMs: number;
  readonly restartDelayMs: number;
}

/** Makes subjects. */
export type SubjectFactory = (bounds: SubjectBounds) => Promise<ServiceSubject>;

/** Generous: no case that ends otherwise may run into them on a busy machine. */
export const CALM: SubjectBounds = { startTimeoutMs: 30_000, stopTimeoutMs: 30_000, restartDelayMs: 20 };
