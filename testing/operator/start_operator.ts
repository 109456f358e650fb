/**
 * Starts an operator in the test's process: the whole program, or its controllers alone.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import type { Bus, BusAdmin } from "../../lib/bus/port.ts";
import { createLogger, silentLogger } from "../../lib/log.ts";
import { deviceSpecGroups } from "../../operator/cache/group_source.ts";
import { Operator, type OperatorOptions } from "../../operator/operator.ts";
import { runOperator } from "../../operator/run_operator.ts";
import { waitUntil } from "../wait_until.ts";

/** Times that suit a test. */
export const TEST_BOUNDS = { heartbeatIntervalMs: 100, staleAfterMs: 1_000, lostAfterMs: 1_500 };
/** For a test that counts writes. A stall of the machine changes no device's liveness. */
export const STEADY_BOUNDS = { ...TEST_BOUNDS, staleAfterMs: 600_000, lostAfterMs: 1_200_000 };

/** Runs an operator as its program does, with probes and metrics on a free port, until it is disposed of. */
export function startOperator(options: Omit<Parameters<typeof runOperator>[0], "log">) {
  const lines: string[] = [];
  const stopping = new AbortController();
  const sink = (line: string) => void lines.push(line);
  const running = runOperator({
    observeOnRestoreHold: sink,
    ...options,
    config: { ...options.config, metrics: { port: 0 } },
    log: createLogger({ sink, format: "json" }),
  }, stopping.signal);
  const says = (text: string) => waitUntil(text, () => lines.find((line) => line.includes(text)), 60_000);
  return {
    /** What it has logged, and what it would write if it were not on hold. */
    lines,
    /** Waits for a line. */
    says,
    /** Asks a probe, or for the metrics. */
    async get(path: string): Promise<string> {
      const { port } = JSON.parse(await says("serving metrics"));
      return await (await fetch(`http://127.0.0.1:${port}${path}`)).text();
    },
    async [Symbol.asyncDispose](): Promise<void> {
      stopping.abort();
      await running;
    },
  };
}

/** Runs an operator's controllers with short times, until they are disposed of. The caller closes the connection. */
export function startControllers(
  bus: Bus & BusAdmin,
  options: Pick<OperatorOptions, "store"> & Partial<OperatorOptions>,
) {
  const stopping = new AbortController();
  const operator = new Operator({
    bus,
    admin: bus,
    buckets: { specs: BUCKET_SPECS, fleetSize: 1_000, replicas: 1 },
    groups: deviceSpecGroups,
    bounds: TEST_BOUNDS,
    statusWriteIntervalMs: 20,
    foreignWriteSettleMs: 100,
    log: silentLogger,
    ...options,
  });
  const running = operator.run(stopping.signal);
  return {
    operator,
    running,
    [Symbol.asyncDispose](): Promise<void> {
      stopping.abort();
      return running;
    },
  };
}
