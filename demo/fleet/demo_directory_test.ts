import { assertEquals } from "@std/assert";
import { tryProgram } from "../../testing/run_program.ts";
import { tempFolder } from "../../testing/temp_files.ts";

Deno.test("the demo names a TMPDIR that does not exist", async () => {
  await using temp = await tempFolder();
  const folder = `${temp.dir}/absent`;
  // Tests share their process's environment, so another process gets the variable.
  const script = `import { makeDemoDirectory } from "${import.meta.resolve("./demo_directory.ts")}";
    Deno.env.set("TMPDIR", ${JSON.stringify(folder)});
    await makeDemoDirectory().catch(({ code, message }) => console.log(code, message));`;
  const { err, out } = await tryProgram(Deno.execPath(), ["eval", script], { env: Deno.env.toObject() });
  const message = `Cannot use the temporary folder ${folder}: it does not exist; set TMPDIR to another folder`;
  assertEquals(out.trim(), `E_USAGE ${message}`, err);
});
