import { assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { type Availability, refuseIfUnavailable } from "./refusal.ts";

const IDLE: Availability = {
  stopping: false,
  quarantined: false,
  agentUpgradeActive: false,
  systemUpgradeActive: false,
  rebootActive: false,
  reserveComplete: true,
};

pure("refuseIfUnavailable() lets an idle updater start an upgrade", () => {
  assertEquals(refuseIfUnavailable(IDLE, "journal"), undefined);
});

const OBSTACLES: readonly [when: string, state: Partial<Availability>, code: string][] = [
  ["the updater is stopping", { stopping: true }, "E_STOPPING"],
  ["the device is quarantined", { quarantined: true }, "E_QUARANTINED"],
  ["the device is on hold", { hold: { reason: "harvest", until: "2026-06-02T00:00:00.000Z" } }, "E_ON_HOLD"],
  ["an agent upgrade is under way", { agentUpgradeActive: true }, "E_BUSY"],
  ["a system upgrade is under way", { systemUpgradeActive: true }, "E_BUSY"],
  ["a reboot is under way", { rebootActive: true }, "E_BUSY"],
  ["the reserve is incomplete", { reserveComplete: false }, "E_NO_RESERVE"],
];

for (const [when, state, code] of OBSTACLES) {
  pure(`refuseIfUnavailable() puts an upgrade off while ${when}`, () => {
    const refusal = refuseIfUnavailable({ ...IDLE, ...state }, "journal")?.refusal;
    assertEquals([refusal?.code, refusal?.retryable], [code, true]);
  });
}
