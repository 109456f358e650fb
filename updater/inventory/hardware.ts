/**
 * The model, serial number and memory of the machine, which do not change while it runs.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { readSystemFile, shortLine } from "../../lib/system_files.ts";

/**
 * Placeholders that vendors leave in a hardware field that they have not filled in. Thousands of machines share each
 * one.
 */
const FILLERS = [
  /o\.e\.m\.|^oem$|to be filled|default string/i,
  /^(?:system|chassis|base ?board|board) (?:manufacturer|product name|serial number)$/i,
  /^(?:none|n\/?a|null|empty|invalid|default|unknown(?: product)?|not (?:specified|applicable|available|present))$/i,
  /^(?:0?123456789?0?(?:abcdef)?|serial ?number|type\d+ ?-.*)$/i,
  /^(?:[\W_0]*|[\W_f]*|[\W_x]*)$/i,
];

/**
 * Reads the machine's memory size, model and serial number.
 *
 * @param root Prefix of `/proc` and `/sys`
 */
export function readHardware(root: string): Pick<Inventory, "memoryBytes" | "model" | "serialNumber"> {
  const value = (path: string) => {
    const text = shortLine(readSystemFile(`${root}/sys/${path}`));
    return FILLERS.some((filler) => filler.test(text)) ? undefined : text;
  };
  // A Raspberry Pi has a device tree and a PC has DMI. Prefer the device tree: where both exist, the boot loader has
  // synthesized the DMI tables.
  const tree = (name: string) => value(`firmware/devicetree/base/${name}`);
  const dmi = (name: string) => value(`class/dmi/id/${name}`);
  const product = modelName(dmi("sys_vendor"), dmi("product_name"));
  const board = modelName(dmi("board_vendor"), dmi("board_name"));
  const memoryKiB = Number(/^MemTotal: +(\d{1,12}) kB$/m.exec(readSystemFile(`${root}/proc/meminfo`))?.[1]);
  return defined({
    model: tree("model") ?? product ?? board,
    serialNumber: tree("serial-number") ?? dmi("product_serial") ?? dmi("chassis_serial") ?? dmi("board_serial"),
    memoryBytes: memoryKiB > 0 ? memoryKiB * 1_024 : undefined,
  });
}

function modelName(vendor: string | undefined, name: string | undefined): string | undefined {
  if (name === undefined || vendor === undefined || name.startsWith(vendor)) return name;
  return shortLine(`${vendor} ${name}`);
}
