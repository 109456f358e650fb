import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { tryProgram } from "../../../testing/run_program.ts";

const FILE_SETS = fileURLToPath(new URL("../../../deploy/apt/guard/file_sets.sh", import.meta.url));

Deno.test("also_in reads all its input although its list is empty, so that no writer logs a broken pipe", async () => {
  const script = '. "$0"; { seq 100000 || echo broken pipe >&2; } | also_in /dev/null';
  const { code, out, err } = await tryProgram("sh", ["-c", script, FILE_SETS]);
  assertEquals({ code, out, err }, { code: 0, out: "", err: "" });
});
