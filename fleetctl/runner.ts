/**
 * Runs a command: connects if it needs the fleet, ends it on an interrupt, and keeps its exit code.
 *
 * @module
 */
import { basename } from "node:path";
import { defined } from "../contracts/core/defined.ts";
import { FleetError } from "../contracts/core/errors.ts";
import { bounded } from "../contracts/core/formats.ts";
import type { ChangeAuthor } from "../contracts/history/history_records.ts";
import { SHORT_TEXT_MAX_CHARS } from "../contracts/core/limits.ts";
import { fleetOnBus } from "../fleet/access/bus_fleet.ts";
import { storeName } from "../fleet/access/open_store.ts";
import type { Action as RecordedAction, FleetAccess } from "../fleet/ports/fleet_access.ts";
import type { Forecast } from "../fleet/ports/forecast.ts";
import { qualifiedName } from "../fleet/kinds/registry.ts";
import { STAGED } from "../fleet/kinds/staged.ts";
import { EMBEDDED_STORE, type OnMalformed, type StagedKind } from "../fleet/ports/resource_store.ts";
import { recordingTasks, storeAction } from "../fleet/history/actions.ts";
import { recordingStore } from "../fleet/history/changes.ts";
import { DeviceRecorder } from "../fleet/history/device_recorder.ts";
import { onAbort } from "../lib/async.ts";
import type { BusCore } from "../lib/bus/messaging/bus_core.ts";
import { CLEAR_LOGIN, CLEAR_LOGIN_HINT } from "../lib/bus/transport/clear_login.ts";
import { NatsBus, readBrokerTimeMs } from "../lib/bus/client/nats_bus.ts";
import { systemClock } from "../lib/deadline.ts";
import { printable } from "../lib/printable.ts";
import { fieldCheckingStore } from "./dropped_fields.ts";
import { openBus } from "./connection/open_fleet.ts";
import {
  type ConnectionFlags,
  type ConnectionSettings,
  type Environment,
  secretFileOf,
} from "./connection/settings.ts";
import { EXIT, type ExitCode } from "./errors.ts";
import { FLEETCTL_PROBLEMS_MAX } from "./manifest/read_manifest.ts";
import { recordAction } from "./record_action.ts";
import type { RawStdio } from "./render/raw_stdio.ts";
import { note, type Terminal, withProgress } from "./render/terminal.ts";

/** How long an interrupt waits for the writes that are under way, in ms. A second Ctrl-C exits at once. */
const WRITES_GRACE_MS = 3_000;
/** How long an interrupt then waits for the history to record those writes, in ms. */
const HISTORY_GRACE_MS = 1_000;

/** Everything outside the process that `fleetctl` touches. */
export interface FleetctlWorld {
  readonly terminal: Terminal;
  /** The standard streams that `exec` passes on. Defaults to those of the process. */
  readonly stdio?: RawStdio;
  /** The output of `--version`. */
  readonly version: string;
  /** Expands a folder to its manifests. If this method is absent, every name is treated as a file. */
  listInputs?(name: string): Promise<readonly string[]>;
  /** Reads a file, or standard input for `-`. */
  readInput(file: string, maxBytes?: number): Promise<Uint8Array>;
  resolveConnection(flags: ConnectionFlags): Promise<ConnectionSettings>;
  openFleet(settings: ConnectionSettings, onMalformed: OnMalformed): Promise<FleetAccess>;
  readonly environment: Environment;
  /** Aborts on SIGINT, SIGTERM and SIGHUP. */
  readonly signal: AbortSignal;
  /** Set if a page of the dashboard shows the output. Nobody can type a command there, and the input is no file. */
  readonly isPage?: boolean;
  /** Receives what a dry run predicts. */
  readonly onForecast?: ((forecast: Forecast) => void) | undefined;
}

export interface CommandContext extends Pick<FleetctlWorld, "onForecast"> {
  readonly fleet: FleetAccess;
  readonly terminal: Terminal;
  readonly author?: ChangeAuthor;
  /**
   * The malformed resources that were skipped while listing. Maps each qualified name to what is wrong with the
   * resource.
   */
  readonly malformed?: ReadonlyMap<string, string>;
  readonly signal?: AbortSignal;
  /**
   * Delays the exit on Ctrl-C for a moment, so that the command can report what it has written. Dispose of the result
   * to turn the delay off.
   */
  readonly deferInterrupt?: () => Disposable;
}

type Action<Options, Context> = (options: Options, context: Context, signal: AbortSignal) => Promise<ExitCode>;

/**
 * Checks that the command has opened the store that holds the fleet's resources: NATS, or a Kubernetes namespace.
 *
 * @throws {FleetError} `E_STATE` if the resources are in another store
 */
export function requireActiveStore({ activeStore = EMBEDDED_STORE, isStoreUnused }: FleetAccess, verb: string): void {
  if (!isStoreUnused) return;
  const problem = `the fleet is in ${storeName(activeStore)}; --namespace selects the store`;
  throw new FleetError(`Cannot ${verb}: ${problem}`, { code: "E_STATE" });
}

export class CommandRunner {
  readonly world: FleetctlWorld;
  /** Reads the connection options of the command line. */
  readonly flags: () => ConnectionFlags;
  readonly #recorders: DeviceRecorder[] = [];
  #isInterruptDeferred = false;
  exitCode: ExitCode = EXIT.ok;
  /** The current command and its manifest files, as they will be recorded in the fleet's change history. */
  command = "fleetctl";
  /** The resolved connection settings, kept so that an error can name the servers and the login. */
  settings: ConnectionSettings | undefined;

  constructor(world: FleetctlWorld, flags: () => ConnectionFlags) {
    this.world = world;
    this.flags = flags;
  }

  /** Returns a runner with the same connection options, and with parts of its {@link FleetctlWorld} replaced. */
  with(changes: Partial<FleetctlWorld>): CommandRunner {
    return new CommandRunner({ ...this.world, ...changes }, this.flags);
  }

  /** Runs a command that does not need NATS. */
  async runStandalone<Options>(command: Action<Options, FleetctlWorld>, options: NoInfer<Options>): Promise<void> {
    this.exitCode = await this.runInterruptibly(() => command(options, this.world, this.world.signal));
  }

  runConnected<Options>(command: Action<Options, CommandContext>, options: NoInfer<Options>): Promise<void> {
    return this.#withFleet((context) => this.runInterruptibly(() => command(options, context, this.world.signal)));
  }

  /** Runs a command that needs the fleet, and for which an interrupt (Ctrl-C) is the normal way to end. */
  runUntilInterrupted<Options>(command: Action<Options, CommandContext>, options: NoInfer<Options>): Promise<void> {
    return this.#withFleet((context) => command(options, context, this.world.signal));
  }

  /** Runs a command with a plain NATS connection. This works even if the fleet's buckets do not exist yet. */
  runOnServer<T>(command: (core: BusCore, settings: ConnectionSettings) => Promise<T>): Promise<T> {
    return this.runInterruptibly(async () => {
      this.settings = await this.world.resolveConnection(this.flags());
      const bus = await openBus(this.settings);
      try {
        if (bus.loginInClear) await note(this.world.terminal, `warning: your ${CLEAR_LOGIN}; ${CLEAR_LOGIN_HINT}`);
        return await command(bus.core, this.settings);
      } finally {
        await this.#flushHistory();
        await bus.close();
      }
    });
  }

  /** Opens the fleet within {@link runOnServer}. Disposing of the result leaves the NATS connection open. */
  async fleetOn(core: BusCore): Promise<FleetAccess & Disposable> {
    if (this.settings === undefined) throw new Error("The fleet needs the settings of a connection");
    const fleet = await fleetOnBus(new NatsBus(core), this.settings);
    const store = this.#recordDevices(fleet, this.author(this.settings));
    return { ...fleet, store, [Symbol.dispose]: () => fleet.store.close?.() };
  }

  /** Records an action within {@link runOnServer}, without opening the resource store. A failure only warns. */
  recordOn(core: BusCore, action: RecordedAction): Promise<void> {
    const fleet: Pick<FleetAccess, "recordAction"> = {
      recordAction: async (author, done) => storeAction(new NatsBus(core), author, done, await readBrokerTimeMs(core)),
    };
    const author = this.settings && this.author(this.settings);
    return recordAction({ author, fleet, terminal: this.world.terminal }, action);
  }

  /** Runs `work`. On an interrupt, abandons the work and throws the signal's reason. */
  async runInterruptibly<T>(work: () => Promise<T>): Promise<T> {
    const { signal, terminal } = this.world;
    signal.throwIfAborted();
    const interrupt = Promise.withResolvers<never>();
    const ended = new AbortController();
    using _ = onAbort(signal, async () => {
      if (this.#isInterruptDeferred) {
        const warning = "some writes got no answer; use 'fleetctl get' to see what took effect";
        await systemClock.sleep(WRITES_GRACE_MS, ended.signal).then(() => note(terminal, warning)).catch(() => {});
      }
      interrupt.reject(signal.reason);
    });
    return await Promise.race([interrupt.promise, work()]).finally(() => ended.abort());
  }

  /** Who is running the command, for the history. */
  author({ auth }: ConnectionSettings): ChangeAuthor {
    const { environment } = this.world;
    const line = (text = "") => bounded(printable(text.trim()), SHORT_TEXT_MAX_CHARS);
    return defined({
      name: line(environment("FLEETCTL_AUTHOR")) || line(environment("USER")) || undefined,
      login: line(auth.kind === "password" ? auth.user : basename(secretFileOf(auth) ?? "")) || undefined,
      command: line(this.command),
    });
  }

  /** Wraps the fleet's store so that the history names the author of each change to a device. */
  #recordDevices(fleet: FleetAccess, author: ChangeAuthor): FleetAccess["store"] {
    const warn = (problem: string) =>
      note(this.world.terminal, `warning: the devices' history will not show this change: ${problem}`);
    const recorder = new DeviceRecorder(fleet, author, warn);
    this.#recorders.push(recorder);
    return recorder.store;
  }

  /** Records the last batch of changed devices. After an interrupt, it waits only briefly for the server. */
  async #flushHistory(): Promise<void> {
    const flushed = Promise.all(this.#recorders.splice(0).map((recorder) => recorder.finish()));
    const ended = new AbortController();
    const grace = this.world.signal.aborted ? [systemClock.sleep(HISTORY_GRACE_MS, ended.signal)] : [];
    await Promise.race([flushed, ...grace]).finally(() => ended.abort());
  }

  async #withFleet(command: (context: CommandContext) => Promise<ExitCode>): Promise<void> {
    const { terminal, signal } = this.world;
    const settings = this.settings = await this.runInterruptibly(() => this.world.resolveConnection(this.flags()));
    const malformed = new Map<string, string>();
    const onMalformed: OnMalformed = (kind, name, problem) => malformed.set(qualifiedName(kind, name), problem);
    const connect = () => this.runInterruptibly(() => this.world.openFleet(settings, onMalformed));
    const fleet = await withProgress(terminal, `connecting to ${settings.servers.join(", ")}`, connect);
    try {
      if (fleet.loginInClear) await note(terminal, `warning: your ${CLEAR_LOGIN}; ${CLEAR_LOGIN_HINT}`);
      const { activeStore = fleet.store.id } = fleet;
      if (fleet.isStoreUnused) {
        const problem = `the fleet is in ${storeName(activeStore)}, but this command uses ${storeName(fleet.store.id)}`;
        await note(terminal, `warning: ${problem}; --namespace selects the store`);
      }
      const warn = (kind: StagedKind, name: string, problem: string) =>
        note(
          terminal,
          `warning: the history of ${STAGED[kind].noun}/${name} will not name you as the author: ${problem}`,
        );
      const deferInterrupt = () => {
        const wasDeferred = this.#isInterruptDeferred;
        this.#isInterruptDeferred = true;
        return { [Symbol.dispose]: () => void (this.#isInterruptDeferred = wasDeferred) };
      };
      const author = this.author(settings);
      const recording = recordingStore({ ...fleet, store: this.#recordDevices(fleet, author) }, author, warn);
      const withTasks = recordingTasks(recording, (action) => recordAction({ author, fleet, terminal }, action));
      const store = fieldCheckingStore({ ...fleet, store: withTasks });
      this.exitCode = await command({
        fleet: { ...fleet, store },
        author,
        deferInterrupt,
        malformed,
        onForecast: this.world.onForecast,
        signal,
        terminal,
      });
    } finally {
      await this.#flushHistory();
      for (const [name, problem] of [...malformed].slice(0, FLEETCTL_PROBLEMS_MAX)) {
        await note(terminal, `warning: skipping unreadable ${name}: ${problem}`);
      }
      const more = malformed.size - FLEETCTL_PROBLEMS_MAX;
      if (more > 0) await note(terminal, `warning: and ${more} more`);
      // After an interrupt, do not wait for a server that may be unresponsive. Exiting closes the connection.
      if (!signal.aborted) await fleet.close();
    }
  }
}
