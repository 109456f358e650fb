import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { listInputs } from "./read_input.ts";
import { join } from "node:path";

Deno.test("listInputs() lists only the manifests in a folder", async () => {
  const folder = await Deno.makeTempDir();
  try {
    const error = await assertRejects(() => listInputs(folder), FleetError, "has no .yaml, .yml or .json file");
    assertEquals(error.code, "E_USAGE");
    const names = ["web.yml", "device.yaml", "Release.JSON", "README.md", ".gitkeep", "._web.yml", "web.yml~"];
    for (const name of names) await Deno.writeTextFile(join(folder, name), "");
    await Deno.mkdir(join(folder, "more.yaml"));
    const expected = ["Release.JSON", "device.yaml", "web.yml"].map((name) => join(folder, name));
    assertEquals(await listInputs(folder), expected);
    assertEquals(await listInputs(join(folder, "README.md")), [join(folder, "README.md")]);
    assertEquals(await listInputs("-"), ["-"]);
    await assertRejects(() => listInputs(join(folder, "nothing")), FleetError, "Cannot read");
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
