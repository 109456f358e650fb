import { Buffer } from "node:buffer";
import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { SECRET_VALUE_MAX_BYTES } from "../../contracts/containers/secrets.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import { readValue, type ValueOptions } from "./read_value.ts";

function read(input: string | Uint8Array, options: ValueOptions = {}) {
  return readValue(options, { terminal: new MemoryTerminal(), readInput: () => Promise.resolve(Buffer.from(input)) });
}

const valueOf = (bytes: string | Uint8Array) => ({ base64: Buffer.from(bytes).toString("base64") });

Deno.test("readValue() drops what an editor adds to one line, and keeps anything else", async () => {
  for (const saved of [" pass ", " pass \n", "\ufeff pass \r\n"]) assertEquals(await read(saved), valueOf(" pass "));
  for (const kept of ["two\nlines\n", Uint8Array.of(0xc3, 0x0a), "a".repeat(SECRET_VALUE_MAX_BYTES)]) {
    assertEquals(await read(kept), valueOf(kept));
  }
  assertEquals(await read("\ufeffpass\n", { exact: true }), valueOf("\ufeffpass\n"));
  assertEquals(await read("token\n", { username: "robot" }), { username: "robot", password: "token" });
});

Deno.test("readValue() refuses a value that is empty, too large or in UTF-16", async () => {
  await assertRejects(() => read("\n"), FleetError, "it is empty");
  await assertRejects(() => read("a".repeat(SECRET_VALUE_MAX_BYTES + 1)), FleetError, "more than 32768 bytes");
  await assertRejects(
    () => read(Buffer.from("\ufeffpass", "utf16le"), { fromFile: "f" }),
    FleetError,
    "in f: it looks like UTF-16",
  );
});
