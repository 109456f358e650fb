import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { readToEnd, writeAll } from "../byte_io.ts";
import { readUpdaterStatus } from "./status.ts";

/** Asks an updater that answers with a golden document. */
async function askWith(response: string) {
  const folder = await Deno.makeTempDir();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(folder, { recursive: true }));
  const listener = stack.use(Deno.listen({ transport: "unix", path: `${folder}/socket` }));
  const serving = listener.accept().then(async (accepted) => {
    using connection = accepted;
    await readToEnd(connection, 1_024);
    await writeAll(
      connection,
      await Deno.readFile(new URL(`../../tests/golden/wire/${response}.json`, import.meta.url)),
    );
  });
  stack.defer(() => serving);
  return await readUpdaterStatus(`${folder}/socket`, { timeoutMs: 120_000 });
}

Deno.test("readUpdaterStatus() returns the state, and throws a refusal with its code and retry class", async () => {
  assertEquals((await askWith("updater_response_complete")).transaction?.status.phase, "complete");
  const { code, retry } = await assertRejects(() => askWith("updater_response_busy"), FleetError);
  assertEquals([code, retry], ["E_BUSY", "transient"]);
});
