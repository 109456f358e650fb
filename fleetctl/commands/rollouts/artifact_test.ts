import { assertEquals, assertStringIncludes } from "@std/assert";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { PUSH_FILES_MAX } from "./artifact.ts";

const REFERENCE = "oci://registry.example/fleet/agent:1.5.0";

async function usageOf(line: string): Promise<string> {
  const parsed = await parseLine(line);
  return parsed.kind === "usage" ? parsed.text : parsed.kind;
}

Deno.test("artifact push accepts files, then the reference", async () => {
  const options = "--arch aarch64 --arch aarch64 --force --registry-user ci --registry-password-file p -o json";
  assertEquals((await parseLine(`artifact push a b ${REFERENCE} --agent-version 1.5.0 ${options}`)).kind, "run");
});

Deno.test("artifact push explains invalid arguments", async () => {
  assertStringIncludes(await usageOf(`artifact push a ${REFERENCE}`), "--agent-version");
  assertStringIncludes(await usageOf("artifact push a b --agent-version 1"), "the last argument must be oci://");
  assertStringIncludes(
    await usageOf(`artifact push a ${REFERENCE} --agent-version 1 --arch arm`),
    "Expected one of x86_64, aarch64",
  );
  assertStringIncludes(
    await usageOf(`artifact push a ${REFERENCE} --agent-version 1 --registry-password x`),
    "unknown option",
  );
  for (const extra of [-1, 0, 1]) {
    const files = "f ".repeat(PUSH_FILES_MAX + extra);
    const text = await usageOf(`artifact push ${files}${REFERENCE} --agent-version 1.5.0`);
    assertEquals(text === "run", extra <= 0, text);
  }
  assertStringIncludes(await usageOf(`artifact push ${REFERENCE} --agent-version 1.5.0`), "but got 0");
});

Deno.test("artifact inspect accepts a reference or a URL, but no login", async () => {
  for (const reference of [REFERENCE, "https://artifacts.example/agent"]) {
    const parsed = await parseLine(`artifact inspect ${reference}`);
    assertEquals(parsed.kind, "run");
  }
  assertStringIncludes(
    await usageOf("artifact inspect http://artifacts.example/agent"),
    "must start with oci:// or https://",
  );
  assertStringIncludes(await usageOf(`artifact inspect ${REFERENCE} --registry-user ci`), "unknown option");
});

Deno.test("the help of each command has examples", async () => {
  for (const command of ["artifact", "artifact push", "artifact inspect"]) {
    const parsed = await parseLine(`${command} --help`);
    assertStringIncludes(parsed.kind === "text" ? parsed.text : "", "Examples:");
  }
});

Deno.test("artifact push and inspect report a missing --registry-ca-file before any request", async () => {
  const script = await Deno.makeTempFile();
  try {
    await Deno.writeTextFile(script, "#!/bin/sh\n");
    for (const command of [`push ${script} ${REFERENCE} --agent-version 1.5.0`, `inspect ${REFERENCE}`]) {
      const { code, err } = await runLine(
        await MemoryFleet.open(),
        `artifact ${command} --registry-ca-file ${script}.pem`,
      );
      assertEquals(code, 2, err);
      assertStringIncludes(err, `${script}.pem`);
    }
  } finally {
    await Deno.remove(script);
  }
});
