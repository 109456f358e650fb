import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { systemClock as clock } from "../../lib/deadline.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { info } from "../../testing/samples/fleet_documents.ts";
import { DeviceInfoPublisher, normalBootId, parseOsRelease } from "./device_info.ts";
import { Rereads } from "./rereads.ts";
import type { Publication } from "./rewind_guard.ts";

Deno.test("parseOsRelease() handles every quoting style of os-release(5)", () => {
  assertEquals(parseOsRelease('PRETTY_NAME="Debian"\nID=debian\nVERSION_ID="12"\n'), { name: "debian", version: "12" });
  assertEquals(parseOsRelease("NAME='My OS'\nVERSION_ID=7 \n"), { name: "My OS", version: "7" });
  assertEquals(parseOsRelease(""), { name: "linux", version: "" });
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`parseOsRelease() bounds a name of ${SHORT_TEXT_MAX_CHARS + extra} characters`, () => {
    const { name } = parseOsRelease(`ID=${"a".repeat(SHORT_TEXT_MAX_CHARS + extra)}\n`);
    assertEquals(name.length, Math.min(SHORT_TEXT_MAX_CHARS, SHORT_TEXT_MAX_CHARS + extra));
  });
}

Deno.test("normalBootId() converts a boot ID from systemd or the kernel to the kernel's format", () => {
  const id = "e62a7f47-277f-40a7-a2de-4a5f9c2407f6";
  assertEquals(normalBootId(id.replaceAll("-", "")), id);
  assertEquals(normalBootId(`${id}\n`), id);
  assertEquals(normalBootId("another form"), "another form");
  assertEquals(normalBootId(""), "unknown");
});

const guard = {
  async publish({ read, write }: Publication) {
    await read();
    await write({ accepted: 1 });
  },
};

Deno.test("a restarted agent keeps reporting a hold until its updater says that it has ended", async () => {
  const bucket = await (await MemoryFleet.open()).bus.bucket(BUCKETS.deviceInfo);
  const { deviceId, updater } = info;
  const facts = { ...info, version: "1.0.0", form: "script", arch: "x86_64" } as const;
  const options = { deviceId, facts, bucket, clock, guard, rereads: new Rereads({ intervalMs: 1, clock }) };
  const hold = { reason: "disk", until: info.updatedAt };
  for (const [state, expected] of [[{ updater, hold }, hold], [{}, hold], [{ updater }, undefined]] as const) {
    await new DeviceInfoPublisher(options).publish({ step: "ready", ...state });
    assertEquals(JSON.parse(new TextDecoder().decode((await bucket.get(deviceId))?.value)).hold, expected);
  }
});

Deno.test("a restarted agent keeps the updater's part of the inventory until an updater answers", async () => {
  const bucket = await (await MemoryFleet.open()).bus.bucket(BUCKETS.deviceInfo);
  const { deviceId, updater } = info;
  const facts = { ...info, version: "1.0.0", form: "script", arch: "x86_64" } as const;
  const options = { deviceId, facts, bucket, clock, guard, rereads: new Rereads({ intervalMs: 1, clock }) };
  const [own, machine] = [{ hostName: "till-7" }, { addresses: ["192.0.2.7"] }];
  const whole = { ...own, ...machine };
  for (const [state, expected] of [[{ updater, machine }, whole], [{}, whole], [{ updater }, own]] as const) {
    await new DeviceInfoPublisher(options).publish({ step: "ready", inventory: own, ...state });
    assertEquals(JSON.parse(new TextDecoder().decode((await bucket.get(deviceId))?.value)).inventory, expected);
  }
});
