import { assertEquals } from "@std/assert";
import { chooseAddress } from "./plan_addresses.ts";

Deno.test("chooseAddress() prefers the given address, and otherwise takes the highest free one of any subnet", () => {
  assertEquals(chooseAddress("10.89.1.0/24", [], "10.89.1.2"), "10.89.1.2");
  assertEquals(chooseAddress("10.89.1.0/24", ["10.89.1.2", "10.89.1.254"], "10.89.1.2"), "10.89.1.253");
  assertEquals(chooseAddress("192.168.16.0/20", [], "10.89.1.2"), "192.168.31.254");
  assertEquals(chooseAddress("10.0.0.4/30", []), "10.0.0.6");
  assertEquals(chooseAddress("10.0.0.4/30", ["10.0.0.6"]), undefined);
});
