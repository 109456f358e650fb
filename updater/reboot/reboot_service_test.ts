import { assertEquals } from "@std/assert";
import type { DeviceHold } from "../../contracts/devices/device.ts";
import { REBOOT_REQUEST } from "../../contracts/updater/reboot.ts";
import { UPDATER_PROTOCOL } from "../../contracts/updater/updater_protocol.ts";
import { silentLogger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import { runUid } from "../../testing/samples/ledger_samples.ts";
import { RebootService } from "./reboot_service.ts";

const THIS_BOOT = "b".repeat(32);
const EARLIER_BOOT = "a".repeat(32);

interface Situation {
  readonly hold?: DeviceHold;
  readonly systemUpgradeActive?: boolean;
}

/** Sends one task's request for each of these boots, and gives the answers and how often the device was rebooted. */
async function ask(bootIds: readonly string[], { hold, systemUpgradeActive = false }: Situation = {}) {
  let reboots = 0;
  const service = new RebootService({
    host: {
      reboot() {
        reboots++;
        return Promise.resolve({ ok: true, value: undefined });
      },
    },
    bootId: THIS_BOOT,
    lock: new Mutex(),
    upgrades: () => ({ agentUpgradeActive: false, systemUpgradeActive, quarantined: false }),
    readHold: () => Promise.resolve(hold),
    log: silentLogger,
  });
  const task = { protocol: UPDATER_PROTOCOL, request: REBOOT_REQUEST, attemptId: runUid(1) } as const;
  const answers: string[] = [];
  for (const bootId of bootIds) {
    const refusal = await service.request({ ...task, bootId });
    answers.push(refusal?.code ?? "accepted");
  }
  await service.stop();
  return { answers, reboots };
}

Deno.test("a request reboots the device once, however often it is sent", async () => {
  assertEquals(await ask([THIS_BOOT, THIS_BOOT]), { answers: ["accepted", "accepted"], reboots: 1 });
});

Deno.test("a request for an earlier boot is refused, so that a task cannot reboot a device in a loop", async () => {
  assertEquals(await ask([EARLIER_BOOT]), { answers: ["E_WRONG_BOOT"], reboots: 0 });
});

Deno.test("a device on hold is not rebooted", async () => {
  const hold = { reason: "harvest", until: "2026-06-02T00:00:00.000Z" };
  assertEquals(await ask([THIS_BOOT], { hold }), { answers: ["E_ON_HOLD"], reboots: 0 });
});

Deno.test("a device is not rebooted during a system upgrade", async () => {
  assertEquals(await ask([THIS_BOOT], { systemUpgradeActive: true }), { answers: ["E_BUSY"], reboots: 0 });
});
