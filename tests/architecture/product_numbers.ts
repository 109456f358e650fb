import { readdir } from "node:fs/promises";

const ROOT = new URL("../../", import.meta.url);
const PRODUCT = ["agent", "contracts", "dashboard", "fleet", "fleetctl", "lib", "operator", "updater"];
const PRODUCT_OF_NUMBERS = /^(?:export )?const ([A-Z][A-Z0-9_]+)(?:: number)? = (\d[\d_.]*(?: \* \d[\d_.]*)*);$/gm;

/** The limits of the wire, and every constant of the product that is written as a product of numbers, private or not. */
export async function productNumbers(): Promise<[name: string, value: number][]> {
  const found = Object.entries(await import("../../contracts/core/limits.ts"))
    .flatMap(([name, value]): [string, number][] => typeof value === "number" ? [[name, value]] : []);
  for (const folder of PRODUCT) {
    for (const file of await readdir(new URL(folder, ROOT), { recursive: true })) {
      if (!file.endsWith(".ts") || file.endsWith("_test.ts")) continue;
      const text = await Deno.readTextFile(new URL(`${folder}/${file}`, ROOT));
      for (const [, name = "", factors = ""] of text.matchAll(PRODUCT_OF_NUMBERS)) {
        found.push([name, factors.replaceAll("_", "").split(" * ").reduce((value, by) => value * Number(by), 1)]);
      }
    }
  }
  return found;
}
