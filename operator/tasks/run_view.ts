/**
 * The runs that the operator knows, by uid: a name may be another run after it was deleted.
 *
 * @module
 */
import type { TaskRun } from "../../contracts/task_run.ts";
import type { StoreEvent } from "../../fleet/stores/port.ts";

/** A run that is not in the store any more. */
interface GoneRun {
  /** As it was seen last. */
  readonly run: TaskRun;
  /** Whether somebody was seen to delete it; else it may only not be told of. */
  readonly isDeleted: boolean;
}

/** Runs of the store. */
export class RunView {
  readonly #byId = new Map<string, TaskRun>();
  readonly #idByName = new Map<string, string>();
  /** Names of what cannot be read, with the run that could be read before. */
  readonly #unreadable = new Map<string, string | undefined>();
  /** Runs that are gone, while something is left of them. */
  readonly #gone = new Map<string, GoneRun>();

  /** A run that can be read. */
  run(runId: string): TaskRun | undefined {
    return this.#byId.get(runId);
  }

  /** Ids of all runs that can be read. */
  get runIds(): Iterable<string> {
    return this.#byId.keys();
  }

  /** Whether a run cannot be read: which ones exist is not known as long. */
  get hasUnreadable(): boolean {
    return this.#unreadable.size > 0;
  }

  /** Whether the run of a name cannot be read. */
  isUnreadable(name: string): boolean {
    return this.#unreadable.has(name);
  }

  /** Whether somebody was seen to delete a run. */
  isDeleted(runId: string): boolean {
    return this.#gone.get(runId)?.isDeleted ?? false;
  }

  /** A run that is gone, as it was seen last; undefined for one that is there, or was never seen. */
  goneRun(runId: string): TaskRun | undefined {
    return this.#gone.get(runId)?.run;
  }

  /** Forgets a run that is gone: nothing is left of it. */
  forget(runId: string): void {
    this.#gone.delete(runId);
  }

  /**
   * Takes a run.
   *
   * @returns ids of the runs that must be looked at
   */
  put(run: TaskRun): string[] {
    const { name, uid } = run.metadata;
    const before = this.#idByName.get(name) ?? this.#unreadable.get(name);
    const dropped = before === undefined || before === uid ? [] : this.#delete(name, true);
    this.#unreadable.delete(name);
    this.#byId.set(uid, run);
    this.#idByName.set(name, uid);
    this.#gone.delete(uid);
    return [...dropped, uid];
  }

  /** Takes the answer to a read or a write; it brings back no run, since the watch may have told of its end meanwhile. */
  refresh(run: TaskRun): void {
    if (this.#byId.has(run.metadata.uid)) this.put(run);
  }

  /**
   * Takes an event of the store; `current` changes nothing.
   *
   * @returns ids of the runs that must be looked at
   */
  takeEvent(event: StoreEvent<"TaskRun">): string[] {
    switch (event.kind) {
      case "put":
        return this.put(event.resource);
      case "delete":
        return this.#delete(event.name, event.vanished !== true);
      case "malformed": {
        const [runId = this.#unreadable.get(event.name)] = this.#drop(event.name, false);
        this.#unreadable.set(event.name, runId);
        return [];
      }
      case "current":
        return [];
    }
  }

  #delete(name: string, isDeleted: boolean): string[] {
    const hiddenId = this.#unreadable.get(name);
    this.#unreadable.delete(name);
    const hidden = hiddenId === undefined ? undefined : this.#gone.get(hiddenId);
    if (hiddenId === undefined || hidden === undefined) return this.#drop(name, isDeleted);
    this.#gone.set(hiddenId, { ...hidden, isDeleted });
    return [hiddenId];
  }

  #drop(name: string, isDeleted: boolean): string[] {
    const runId = this.#idByName.get(name);
    const run = runId === undefined ? undefined : this.#byId.get(runId);
    if (runId === undefined || run === undefined) return [];
    this.#idByName.delete(name);
    this.#byId.delete(runId);
    this.#gone.set(runId, { run, isDeleted });
    return [runId];
  }
}
