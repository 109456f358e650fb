import { assertEquals, assertInstanceOf, assertRejects, assertStringIncludes } from "@std/assert";
import { flag, integer, list, object, oneOf, optional } from "../../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import {
  CONFIG_MAX_BYTES,
  ConfigError,
  MODE_WORLD_ANY,
  MODE_WORLD_WRITABLE,
  readConfig,
  readGuardedFile,
  requireSecrets,
  SECRET_FILE_MAX_BYTES,
} from "../../../lib/config/read_config.ts";
import { CONFIG_PROBLEMS_MAX } from "../../../lib/config/written_text.ts";

const decoder = object({ port: integer(1, 9), verbose: optional(flag) });

async function withFile(content: string, mode: number, use: (path: string) => Promise<void>): Promise<void> {
  const directory = await Deno.makeTempDir();
  try {
    const path = `${directory}/config.json`;
    await Deno.writeTextFile(path, content);
    await Deno.chmod(path, mode);
    await use(path);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

async function configProblems(path: string): Promise<readonly string[]> {
  const error = await assertRejects(() => readConfig(path, decoder), ConfigError);
  assertEquals(error.code, "E_CONFIG");
  return error.problems;
}

Deno.test("readConfig() returns the decoded file, even through a symlink", async () => {
  await withFile('{"port": 3}', 0o640, async (path) => {
    assertEquals(await readConfig(path, decoder), { port: 3 });
    await Deno.symlink(path, `${path}.link`);
    assertEquals(await readConfig(`${path}.link`, decoder), { port: 3 });
  });
});

Deno.test("readConfig() ignores the $schema with which a file tells editors its schema", async () => {
  await withFile('{"$schema": "operator.schema.json", "port": 3}', 0o640, async (path) => {
    assertEquals(await readConfig(path, decoder), { port: 3 });
  });
});

Deno.test("readConfig() names every problem of the file at once", async () => {
  await withFile('{"port": 10, "verbose": "yes", "ports": 1}', 0o640, async (path) => {
    assertEquals(await configProblems(path), [
      "port: is 10, must be from 1 to 9",
      "verbose: must be true or false, not a string",
      "ports: is unknown, expected one of port, verbose",
    ]);
  });
});

Deno.test("readConfig() only reports unknown members to a program that can be rolled back", async () => {
  await withFile('{"port": 3, "ports": 1}', 0o640, async (path) => {
    const reported: string[] = [];
    assertEquals(await readConfig(path, decoder, { onUnknown: (line) => reported.push(line) }), { port: 3 });
    assertEquals(reported, ["ports: is unknown, expected one of port, verbose"]);
  });
});

Deno.test("readConfig() accepts a byte-order mark, and reports a duplicate key like an unknown one", async () => {
  await withFile('\ufeff{"port": 3, "port": 4}', 0o640, async (path) => {
    const repeated = 'line 1, column 13: "port" is a duplicate key, overriding line 1, column 2';
    assertEquals(await configProblems(path), [repeated]);
    const reported: string[] = [];
    assertEquals(await readConfig(path, decoder, { onUnknown: (line) => reported.push(line) }), { port: 4 });
    assertEquals(reported, [repeated]);
  });
});

Deno.test("readConfig() reports one problem for a missing, irregular, non-JSON or world-writable file", async () => {
  await withFile("{", 0o640, async (path) => {
    assertEquals(await configProblems(path), ["line 1, column 1: unclosed bracket: expected }"]);
    const missing = await assertRejects(() => readConfig(`${path}.missing`, decoder), ConfigError);
    assertEquals(
      errorText(missing),
      `Cannot use the configuration ${path}.missing: there is no such file or directory (ENOENT)`,
    );
    assertStringIncludes((await configProblems(path.slice(0, path.lastIndexOf("/")))).join(), "not a regular file");
    await Deno.chmod(path, 0o646);
    assertStringIncludes((await configProblems(path)).join(), "its mode is 0646, must be 0644 or stricter");
  });
});

async function classOf(work: () => Promise<unknown>): Promise<string> {
  const { failureClass, problems } = await assertRejects(work, ConfigError);
  return `${failureClass}: ${problems.length}`;
}

/** Root may read whatever the mode says. */
const isRoot = Deno.uid() === 0;

Deno.test("an unreadable configuration is the site's fault, and an undecodable one the program's", async () => {
  await withFile('{"port": 10}', 0o640, async (path) => {
    assertEquals(await classOf(() => readConfig(path, decoder)), "version: 1");
    assertEquals(await classOf(() => readConfig(`${path}.missing`, decoder)), "environment: 1");
    assertEquals(await classOf(() => readConfig(`${path}/below`, decoder)), "environment: 1");
    assertEquals(await classOf(() => readConfig(path.slice(0, path.lastIndexOf("/")), decoder)), "environment: 1");
    await Deno.chmod(path, 0o646);
    assertEquals(await classOf(() => readConfig(path, decoder)), "environment: 1");
    await Deno.chmod(path, 0o000);
    assertEquals(await classOf(() => readConfig(path, decoder)), isRoot ? "version: 1" : "environment: 1");
  });
  await withFile("{", 0o640, async (path) => {
    assertEquals(await classOf(() => readConfig(path, decoder)), "version: 1");
  });
  await withFile("".padEnd(CONFIG_MAX_BYTES + 1), 0o640, async (path) => {
    assertEquals(await classOf(() => readConfig(path, decoder)), "version: 1");
  });
});

Deno.test("requireSecrets() blames the site for an unreadable secret, and the program for an oversized one", async () => {
  await withFile("secret", 0o640, async (path) => {
    const secret = { field: "nats.passwordFile", path };
    const missing = { field: "nats.tokenFile", path: `${path}.missing` };
    await requireSecrets("agent.json", [secret]);
    assertEquals(await classOf(() => requireSecrets("agent.json", [secret, missing])), "environment: 1");
    await Deno.chmod(path, 0o644);
    assertEquals(await classOf(() => requireSecrets("agent.json", [secret, missing])), "environment: 2");
    await Deno.chmod(path, 0o640);
    await Deno.writeTextFile(path, " \n");
    assertEquals(await classOf(() => requireSecrets("agent.json", [secret])), "environment: 1");
    await Deno.writeTextFile(path, "x".repeat(SECRET_FILE_MAX_BYTES + 1));
    assertEquals(await classOf(() => requireSecrets("agent.json", [secret, missing])), "version: 2");
  });
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`readConfig() applies its size limit to ${CONFIG_MAX_BYTES + extra} bytes`, async () => {
    const content = '{"port": 3}'.padEnd(CONFIG_MAX_BYTES + extra, " ");
    await withFile(content, 0o640, async (path) => {
      if (extra <= 0) assertEquals(await readConfig(path, decoder), { port: 3 });
      else assertStringIncludes((await configProblems(path)).join(), `more than ${CONFIG_MAX_BYTES} bytes`);
    });
  });

  Deno.test(`readConfig() bounds a list of ${CONFIG_PROBLEMS_MAX + extra} problems`, async () => {
    const names = Array.from({ length: CONFIG_PROBLEMS_MAX + extra }, (_, index) => `x${index}`);
    const content = JSON.stringify({ port: 3, ...Object.fromEntries(names.map((name) => [name, 1])) });
    await withFile(content, 0o640, async (path) => {
      const problems = await configProblems(path);
      assertEquals(problems.length, CONFIG_PROBLEMS_MAX + extra);
      assertEquals(problems.at(-1) === "and 1 more", extra > 0);
    });
  });
}

Deno.test("readGuardedFile() refuses every forbidden permission bit and accepts the others", async () => {
  const options = { what: "the secret", maxBytes: 9, forbiddenMode: MODE_WORLD_ANY };
  await withFile("s", 0o640, async (path) => {
    assertEquals(await readGuardedFile(path, options), new TextEncoder().encode("s"));
    for (const bit of [0o001, 0o002, 0o004]) {
      await Deno.chmod(path, 0o640 | bit);
      const error = await assertRejects(() => readGuardedFile(path, options), FleetError, "or stricter");
      assertEquals(error.code, "E_FILE_MODE");
    }
    const lenient = { ...options, forbiddenMode: MODE_WORLD_WRITABLE };
    assertEquals((await readGuardedFile(path, lenient)).length, 1);
  });
});

Deno.test("readGuardedFile() does not wait for the writer of a named pipe", async () => {
  await withFile("", 0o600, async (path) => {
    const made = await new Deno.Command("mkfifo", { args: [`${path}.pipe`] }).output();
    assertEquals(made.code, 0);
    const read = readGuardedFile(`${path}.pipe`, { what: "the secret", maxBytes: 9, forbiddenMode: 0 });
    const error = await assertRejects(() => read, FleetError);
    assertInstanceOf(error, FleetError);
    assertEquals(error.code, "E_FILE_KIND");
  });
});

Deno.test("readConfig() names invisible characters in a rejected value", async () => {
  await withFile('{"levels": ["in\u200bfo", "info "]}', 0o640, async (path) => {
    const levels = object({ levels: list(oneOf(["info"]), 2) });
    const { problems } = await assertRejects(() => readConfig(path, levels), ConfigError);
    assertEquals(problems.map((problem) => problem.split(": ").at(-1)), [
      "the value contains a zero-width space (U+200B)",
      "the value starts or ends with whitespace",
    ]);
  });
});
