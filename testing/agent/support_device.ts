/**
 * The agent's support service on a real NATS server with the fleet's accounts, and `fleetctl` in the same process.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { PERMISSIONS_FILE } from "../../agent/support/permissions_file.ts";
import type { CommandPorts } from "../../agent/support/remote_command.ts";
import { SupportService } from "../../agent/support/support_service.ts";
import type { Transfers } from "../../agent/support/volume_stream.ts";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { READ_ONLY_USER } from "../../contracts/subjects.ts";
import { resolveConnection } from "../../fleetctl/connection/settings.ts";
import { fleetAccounts } from "../../fleetctl/nats/accounts.ts";
import type { RawStdio } from "../../fleetctl/render/raw_stdio.ts";
import { runFleetctl } from "../../fleetctl/run_fleetctl.ts";
import type { BusBounds, BusOptions } from "../../lib/bus/nats_settings.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytesOf } from "../bytes.ts";
import { MemoryTerminal } from "../fakes/memory_terminal.ts";
import { MemoryFleet } from "../fleetctl/memory_fleet.ts";
import { memoryWorld } from "../fleetctl/memory_fleetctl.ts";
import { startNatsServer } from "../servers/nats/nats_server.ts";
import { openTestBus } from "../servers/nats/test_bus.ts";
import { startSlowLink } from "../servers/slow_link.ts";
import { tempFolder } from "../temp_files.ts";

const INFO_FILE = new URL("../../tests/golden/wire/device_info.json", import.meta.url);

/** Standard streams in memory. */
export class MemoryStdio implements RawStdio {
  readonly stdout = new MemoryOutput();
  readonly stderr = new MemoryOutput();
  readonly stdin: RawStdio["stdin"];

  constructor(input: Uint8Array = new Uint8Array()) {
    const read = async (buffer: Uint8Array) => {
      const piece = input.subarray(0, buffer.length);
      buffer.set(piece);
      input = input.subarray(piece.length);
      return piece.length || null;
    };
    this.stdin = { read, isTerminal: () => false, setRaw: () => {} };
  }

  readonly size = () => ({ columns: 100, rows: 30 });
  readonly onResize = () => new DisposableStack();
}

class MemoryOutput {
  bytes = Buffer.alloc(0);
  /** Whether a write never returns, as when nobody reads a pipe. */
  isStalled = false;

  write(bytes: Uint8Array): Promise<number> {
    this.bytes = Buffer.concat([this.bytes, bytes]);
    return this.isStalled ? new Promise(() => {}) : Promise.resolve(bytes.length);
  }
}

interface SupportDeviceOptions {
  readonly clock?: Clock;
  /** The times of the device's connection. */
  readonly bounds?: Partial<BusBounds>;
  /** The service of an earlier agent. */
  readonly Service?: typeof SupportService;
  readonly transfers?: Transfers;
}

/** Starts the device `d`, which allows nothing yet. The server also knows `admin`, a viewer and the device `other`. */
export async function startSupportDevice(
  stack: AsyncDisposableStack,
  containers: CommandPorts | null,
  { bounds = {}, clock = systemClock, Service = SupportService, transfers }: SupportDeviceOptions = {},
) {
  const { dir: root } = stack.use(await tempFolder());
  await Deno.mkdir(dirname(root + PERMISSIONS_FILE), { recursive: true });
  const password = "x";
  const passwordFile = `${root}/password`;
  await Deno.writeTextFile(passwordFile, password, { mode: 0o600 });
  const accounts = fleetAccounts({
    programs: [{ user: "admin", password }],
    devices: ["d", "other"].map((deviceId) => ({ deviceId, password })),
    viewers: [{ user: READ_ONLY_USER, password }],
  });
  const server = stack.adopt(
    await startNatsServer({ config: `accounts: ${JSON.stringify(accounts)}\n` }),
    (one) => one.stop(),
  );
  const link = stack.use(await startSlowLink(server.port, { bytesPerMs: 20_000, roundTripMs: 2 }));
  const linkUrl = `nats://127.0.0.1:${link.port}`;
  const connect = async (user: string, changes: Partial<BusOptions> = {}) => {
    const auth = { kind: "password", user, password: { value: password } } as const;
    return stack.adopt(await openTestBus(server, { auth, ...changes }), (bus) => bus.close());
  };
  const admin = await connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 2, 1);
  const info = JSON.parse(await Deno.readTextFile(INFO_FILE));
  const infos = await admin.bucket(BUCKETS.deviceInfo);
  await infos.put("d", bytesOf({ ...info, support: { exec: false, ports: [] } }));
  await infos.put("other", bytesOf(info));

  const bus = await connect("d", { deviceId: "d", servers: [linkUrl], bounds });
  const service = new Service({ deviceId: "d", root, containers, clock, log: silentLogger });
  const stopping = new AbortController();
  const serving = service.serve(bus, stopping.signal, transfers);
  const stopAgent = () => {
    stopping.abort();
    return serving;
  };
  stack.defer(stopAgent);
  await bus.flush(30_000);
  const unusedFleet = await MemoryFleet.open();
  return {
    admin,
    bus,
    connect,
    /** The link of both the device and `fleetctl`. */
    link,
    service,
    stopAgent,
    writePermissions: (text: string) => Deno.writeTextFile(root + PERMISSIONS_FILE, text, { mode: 0o644 }),
    /** Starts `fleetctl`. Its exit code is 130 if an interrupt has made it throw. */
    fleetctl(args: readonly string[], stdio = new MemoryStdio(), user = "admin") {
      const terminal = new MemoryTerminal();
      const interrupt = new AbortController();
      const world = memoryWorld(unusedFleet, terminal, {
        stdio,
        signal: interrupt.signal,
        resolveConnection: (flags) => resolveConnection(flags, () => undefined),
      });
      const login = ["--server", linkUrl, "--user", user, "--password-file", passwordFile];
      const exited: Promise<number> = runFleetctl([...login, ...args], world)
        .catch((error) => interrupt.signal.aborted ? 130 : Promise.reject(error));
      return { exited, stdio, terminal, interrupt: () => interrupt.abort() };
    },
  };
}
