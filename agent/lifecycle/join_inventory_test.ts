import { assertEquals } from "@std/assert";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { TILL_INVENTORY } from "../../testing/samples/inventory.ts";
import { INVENTORY_WAIT_MS, JoinInventory } from "./join_inventory.ts";

const NEVER = new AbortController().signal;
const STATE = { inventory: TILL_INVENTORY } as UpdaterState;

Deno.test("a request to join carries the inventory of an updater that answers at once", async () => {
  const inventory = new JoinInventory({ status: () => Promise.resolve(STATE) }, new FakeClock());
  assertEquals(await inventory.read(NEVER), TILL_INVENTORY);
});

Deno.test("a request to join waits only briefly for an updater that hangs, and a later one gets its answer", async () => {
  const clock = new FakeClock();
  let answer = Promise.withResolvers<UpdaterState>();
  const inventory = new JoinInventory({ status: () => answer.promise }, clock);
  assertEquals(await clock.advanceUntil(inventory.read(NEVER), INVENTORY_WAIT_MS), undefined);
  assertEquals(await inventory.read(NEVER), undefined);
  answer.resolve(STATE);
  await clock.advance(1);
  answer = Promise.withResolvers();
  assertEquals(await clock.advanceUntil(inventory.read(NEVER), INVENTORY_WAIT_MS), TILL_INVENTORY);
});
