import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { inventory } from "../../contracts/devices/inventory.ts";
import { readAddresses } from "./addresses.ts";
import { readHardware } from "./hardware.ts";
import { machineInventory } from "./machine_inventory.ts";

function machine(files: Record<string, string>) {
  const root = Deno.makeTempDirSync();
  const write = (path: string, text: string) => {
    Deno.mkdirSync(dirname(`${root}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${root}/${path}`, text);
  };
  for (const [path, text] of Object.entries(files)) write(path, text);
  return { root, write, [Symbol.dispose]: () => Deno.removeSync(root, { recursive: true }) };
}

const trie = (...addresses: string[]) => addresses.map((one) => `   |-- ${one}\n      /32 host LOCAL\n`).join("");

Deno.test("a Raspberry Pi has its model and serial number from the device tree", () => {
  using pi = machine({
    "sys/firmware/devicetree/base/model": "Raspberry Pi 4 Model B Rev 1.4\0",
    "sys/firmware/devicetree/base/serial-number": "10000000a3b2c1d7\0",
    "sys/class/dmi/id/product_name": "rpi",
    "proc/meminfo": "MemTotal:        1000 kB\n",
  });
  const expected = {
    model: "Raspberry Pi 4 Model B Rev 1.4",
    serialNumber: "10000000a3b2c1d7",
    memoryBytes: 1_024_000,
  };
  assertEquals(readHardware(pi.root), expected);
});

Deno.test("the board's values stand in for a vendor's placeholders", () => {
  using pc = machine({
    "sys/class/dmi/id/board_vendor": "ASRock\n",
    "sys/class/dmi/id/board_name": "J4125\n",
    "sys/class/dmi/id/board_serial": "M80-1\n",
  });
  for (const filler of ["To Be Filled By O.E.M.", "Default string", "System Serial Number", "0000", "123456789", " "]) {
    for (const name of ["product_name", "product_serial"]) pc.write(`sys/class/dmi/id/${name}`, `${filler}\n`);
    assertEquals(readHardware(pc.root), { model: "ASRock J4125", serialNumber: "M80-1" }, filler);
  }
});

Deno.test("the uplink's address comes first, and local or short-lived addresses are left out", () => {
  using pc = machine({
    "proc/net/fib_trie": trie("10.8.0.2", "127.0.0.1", "172.17.0.1", "192.0.2.7", "192.0.2.7"),
    "proc/net/route": "Iface\neth0 00000000 0 0 0 0 0 00000000\neth0 000200C0 0 0 0 0 0 00FFFFFF\n" +
      "docker0 000011AC 0 0 0 0 0 0000FFFF\n",
    "proc/net/if_inet6": "20010db8000000000000000000000007 02 40 00 80 eth0\n" +
      "20010db8000000000000000000000099 02 40 00 01 eth0\nfe800000000000000000000000000001 02 40 20 80 eth0\n",
    "sys/class/net/eth0/address": "dc:a6:32:0b:1e:07\n",
    "sys/class/net/wlan0/address": "f2:00:00:00:00:01\n",
    "sys/class/net/wlan0/device": "",
    "sys/class/net/wlan0/addr_assign_type": "3\n",
  });
  const addresses = ["192.0.2.7", "10.8.0.2", "2001:db8::7"];
  assertEquals(readAddresses(pc.root), { addresses, macAddresses: ["dc:a6:32:0b:1e:07"] });
});

Deno.test("an address that changes every minute changes the inventory once an hour, and a lost one stays", () => {
  using pc = machine({});
  let minute = 0;
  const read = machineInventory({ monotonicMs: () => minute * 60_000 }, pc.root);
  const seen = new Set<string | undefined>();
  for (; minute < 150; minute++) {
    pc.write("proc/net/fib_trie", trie(`192.0.2.${minute}`));
    seen.add(read().addresses?.[0]);
  }
  assertEquals([...seen], [0, 1, 2, 62, 122].map((last) => `192.0.2.${last}`));
  minute = 300;
  pc.write("proc/net/fib_trie", "");
  assertEquals(read().addresses, ["192.0.2.122"]);
});

Deno.test("the inventory of the real machine fits the contract", () => {
  const found = machineInventory({ monotonicMs: () => 0 })();
  assertEquals(inventory(found, ""), found);
});
