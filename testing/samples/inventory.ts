import type { Inventory } from "../../contracts/devices/inventory.ts";

/** An inventory with every value. */
export const TILL_INVENTORY: Inventory = {
  hostName: "till-7",
  addresses: ["192.0.2.7", "2001:db8::7"],
  macAddresses: ["dc:a6:32:0b:1e:07"],
  model: "Raspberry Pi 4 Model B Rev 1.4",
  serialNumber: "10000000a3b2c1d7",
  memoryBytes: 3_980_000_000,
  timeZone: "Europe/Berlin",
};
