import { assertEquals } from "@std/assert";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = join(fileURLToPath(import.meta.url), "..", "..", "..");

Deno.test("everything that mod.ts exports is documented and typed, and refers to nothing that it does not export", async () => {
  const { stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["doc", "--lint", "mod.ts"],
    cwd: root,
    env: { NO_COLOR: "1" },
    stdout: "null",
    stderr: "piped",
  }).output();
  const lines = new TextDecoder().decode(stderr).split("\n");
  const problems = lines.flatMap((line, index) => {
    const code = /^error\[([a-z-]+)\]/.exec(line)?.[1];
    if (code === undefined) return [];
    return [`${line} ${lines[index + 1]?.replace(`${root}/`, "").trim() ?? ""}`];
  });
  assertEquals(problems, []);
});
