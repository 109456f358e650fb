import { assert, assertEquals } from "@std/assert";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { errnoError } from "../../../lib/durable/file_system.ts";
import type { Gate } from "../../../testing/updater/gated_file_system.ts";
import { countingGate } from "../../../testing/updater/killing_gate.ts";
import { assertLegalEnd, phaseOn } from "./legal_end.ts";
import { repair } from "./repair.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import { live, newDevice, type Scenario } from "../../../testing/updater/simulated_device.ts";

const SERVICE_OPERATIONS = new Set(["start", "stop"]);

interface Fault {
  readonly gate: Gate;
  /** Operation that failed first, once one did. */
  hit: string | undefined;
}

/** Fails the n-th file operation, from 0; with `forEver` also every later one. */
function fault(errno: "EIO" | "ENOSPC", index: number, forEver: boolean): Fault {
  let passed = 0;
  const state: Fault = {
    hit: undefined,
    gate: (operation, side) => {
      if (side === "after" || SERVICE_OPERATIONS.has(operation)) return Promise.resolve();
      const position = passed++;
      if (position !== index && !(forEver && position > index)) return Promise.resolve();
      state.hit ??= operation;
      return Promise.reject(errnoError(errno, `${operation} (injected)`));
    },
  };
  return state;
}

/**
 * One life with a fault, then lives without until the device rests. A restore of the link that fails is one of the two
 * ways into `rollback-failed`; root's repair must then lead out of it.
 */
async function liveWithFault(what: string, scenario: Scenario, gate: Gate): Promise<void> {
  const device = await newDevice(scenario);
  const first = await live({ ...device, scenario, send: true, gate });
  if (first.kind === "fatal") {
    assert(isFleetError(first.error), `${what}: ${String(first.error)}`);
  }
  const second = await live({ ...device, scenario, send: false });
  assertEquals(second.kind, "idle", what);
  if (await phaseOn(device.disk) === "rollback-failed" && scenario.ends !== "rollback-failed") {
    // Only READY lifts the quarantine, so that the repair waits for the end of an outage.
    device.process.outageStarts = 0;
    await repair({ ...device, scenario }, "1.0.0");
    assertEquals(await phaseOn(device.disk), "failed", `${what}: repaired`);
  }
  await assertLegalEnd(what, device.disk, device.process, scenario);
}

for (const scenario of SCENARIOS) {
  for (const errno of ["EIO", "ENOSPC"] as const) {
    Deno.test(`${errno} at every file operation, once and forever: ${scenario.name}`, async () => {
      let index = 0;
      for (;; index++) {
        const once = fault(errno, index, false);
        await liveWithFault(`${scenario.name}, ${errno} at ${index} once`, scenario, once.gate);
        const forEver = fault(errno, index, true);
        await liveWithFault(`${scenario.name}, ${errno} from ${index} on`, scenario, forEver.gate);
        if (once.hit === undefined) break;
      }
      assert(index > 10, `only ${index} operations`);
    });
  }

  Deno.test(`the updater continues from the reserve when the disk fills up at any point: ${scenario.name}`, async () => {
    const counting = countingGate();
    await live({ ...await newDevice(scenario), scenario, send: true, gate: counting.gate });
    for (const point of counting.points) {
      const what = `${scenario.name}, full from ${point.index} (${point.name})`;
      const device = await newDevice(scenario);
      let passed = 0;
      const gate: Gate = () => {
        if (passed++ === point.index) device.disk.setFreeBlocks(0);
        return Promise.resolve();
      };
      const end = await live({ ...device, scenario, send: true, gate });
      assertEquals(end.kind, "idle", `${what}: ${JSON.stringify(end)}`);
      const phase = await assertLegalEnd(what, device.disk, device.process, scenario);
      // A transaction that had begun ended in this life, on a disk without one free block.
      if (phase === "none") assert(point.index < 12, `${what}: never begun`);
    }
  });
}
