import { assertEquals } from "@std/assert";
import { Command } from "commander";
import { parseLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { addCommands } from "../run_fleetctl.ts";
import { CommandRunner, type FleetctlWorld } from "../runner.ts";
import { fitHelp } from "./help.ts";

function helpLines({ commands }: Command): string[] {
  return ["--help", ...commands.flatMap((command) => helpLines(command).map((line) => `${command.name()} ${line}`))];
}

Deno.test("the help of every command fits 80 columns", async () => {
  const root = new Command("fleetctl");
  addCommands(root, new CommandRunner({ version: "0.0.0" } as FleetctlWorld, () => ({ servers: [] })));
  const tooWide: string[] = [];
  for (const line of helpLines(root)) {
    const { text } = await parseLine(line);
    tooWide.push(...text.split("\n").filter(({ length }) => length > 80));
  }
  assertEquals(tooWide, []);
});

Deno.test("an example that is too wide gets its comment above it, and breaks only outside quotes", () => {
  const example = `  fleetctl device hold a --reason "customer demo"  for a day\n`;
  assertEquals(fitHelp(example, 60), example);
  assertEquals(fitHelp(example, 59), `  # for a day\n  fleetctl device hold a --reason "customer demo"\n`);
  assertEquals(fitHelp(example, 46), `  # for a day\n  fleetctl device hold a \\\n    --reason "customer demo"\n`);
});
