import { assertEquals, assertStringIncludes } from "@std/assert";
import { MEMORY_TRIM_ENVIRONMENT } from "./memory_trim.ts";

/** Runs a program that may only read the variable. It trims its memory, and then waits until `condition` holds. */
async function trimUntil(condition: string, env: Record<string, string>): Promise<number> {
  const program = `
    import { trimMemory } from ${JSON.stringify(import.meta.resolve("./memory_trim.ts"))};
    let isCollected = false;
    const registry = new FinalizationRegistry(() => isCollected = true);
    // Only a full collection finds an object this large.
    (() => registry.register(new Array(100_000).fill(0), 0))();
    trimMemory();
    while (!(${condition}) && registry) await new Promise((resolve) => setTimeout(resolve, 10));`;
  const flags = ["--no-prompt", "--no-config", "--allow-env=DENO_USR2_MEMORY_TRIM", "--v8-flags=--no-memory-reducer"];
  const args = ["run", ...flags, `data:text/javascript,${encodeURIComponent(program)}`];
  return (await new Deno.Command(Deno.execPath(), { args, env, signal: AbortSignal.timeout(30_000) }).output()).code;
}

Deno.test("trimMemory() collects the garbage of a process that may start no program", async () => {
  assertEquals(await trimUntil("isCollected", MEMORY_TRIM_ENVIRONMENT), 0);
});

Deno.test("trimMemory() does not end a process that was started without the variable", async () => {
  assertEquals(await trimUntil("true", {}), 0);
});

Deno.test("the agent's unit lets it trim its memory", async () => {
  const unit = await Deno.readTextFile(new URL("../deploy/systemd/fleet-agent.service", import.meta.url));
  for (const [name, value] of Object.entries(MEMORY_TRIM_ENVIRONMENT)) {
    assertStringIncludes(unit, `\nEnvironment=${name}=${value}\n`);
  }
});
