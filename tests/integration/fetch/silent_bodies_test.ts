import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { tryProgram } from "../../../testing/run_program.ts";

const PROGRAM = fileURLToPath(import.meta.resolve("./silent_bodies.ts"));
/** Ends the program if a client hangs. */
const HANG_MS = 60_000;

Deno.test("an abort ends the read of a silent response, even after a garbage collection", async () => {
  const args = ["run", "--quiet", "--allow-all", "--v8-flags=--expose-gc", PROGRAM];
  const { err, out } = await tryProgram(Deno.execPath(), args, { signal: AbortSignal.timeout(HANG_MS) });
  const clients = ["download", "registry", "issuer", "Kubernetes request", "Kubernetes refusal", "Kubernetes watch"];
  assertEquals([out.trim().split("\n"), err], [clients, ""]);
});
