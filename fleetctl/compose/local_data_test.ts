import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { assertEquals, assertStringIncludes } from "@std/assert";
import { missingProgram } from "../../testing/find_program.ts";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { runProgram } from "../../testing/run_program.ts";
import { EXIT } from "../errors.ts";

const project = (options = "") => web(`volumes: ["./data:/data${options}"]`);
const binary = (text: string) => Buffer.from(text, "latin1");
const SQLITE = binary("SQLite format 3\0\x10\0");
const refused = (err: string) =>
  Array.from(err.matchAll(/error: \S+ \.\/(.*) is a database file/g), ([, path]) => path);

Deno.test("from-compose refuses databases and their journals outside Git, but no file that only resembles one", async () => {
  const databases = {
    "data/aof/1.incr.aof": "",
    "data/aof/2.incr.aof": "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n",
    "data/aof/manifest": "file 1.base.rdb seq 1 type b\n",
    "data/bolt": binary(`${"\0".repeat(8)}\x04${"\0".repeat(7)}\xed\xda\x0c\xed\x02`),
    "data/broker": binary("\0\xb5\0mosquitto db\0"),
    "data/duck": "checksumDUCK",
    "data/duck.wal": "changes",
    "data/dump": binary("REDIS0011\xfa"),
    "data/h2": "H:2,blockSize:1000,",
    "data/h2-encrypted": "H2encrypt\nsalt",
    "data/lmdb": binary(`${"\0".repeat(10)}\x08${"\0".repeat(5)}\xde\xc0\xef\xbe\x01`),
    "data/new.db": "",
    "data/orphan-wal": binary("\x37\x7f\x06\x82\0"),
    "data/sales": SQLITE,
    "data/sales-journal": "",
    "data/sales-shm": "index",
    "data/valkey": binary("VALKEY080\xfa"),
  };
  const others = { "data/hosts": "REDIS0001=cache", "data/zone.db": "$TTL 60", "data/my-journal": "" };
  const { code, err } = await convert(project(), { ...databases, ...others });
  assertEquals([code, refused(err)], [EXIT.badDocument, Object.keys(databases)]);
  assertStringIncludes(err, "removes it from the devices, so save their data first");
});

Deno.test("only a waiver that names a database ships it", async () => {
  const files = { "data/a.db": SQLITE, "data/b.db": SQLITE };
  const { err } = await convert(project(), files, "--waive volumes --waive web.volumes --waive ./data/a.db");
  assertEquals(refused(err), ["data/b.db"]);
  assertStringIncludes(err, "(or pass --waive ./data/b.db)");
  const { first } = await converted(project(), files, "--waive ./data/a.db --waive data/b.db");
  assertEquals(first.volumes?.[0]?.checkout?.files?.map(({ target }) => target), ["/a.db", "/b.db"]);
});

Deno.test("from-compose refuses a database that is too large to ship, and its journal", async () => {
  const files = { "data/big": Buffer.concat([SQLITE], 600_000), "data/big-wal": "" };
  assertEquals(refused((await convert(project(), files, "--waive volumes")).err), ["data/big", "data/big-wal"]);
});

Deno.test("from-compose warns of a database that is too large to ship, even if no other file ships", async () => {
  for (const big of [Buffer.concat([SQLITE], 600_000), Buffer.concat([SQLITE, randomBytes(200_000)])]) {
    const files = { "data/big": big, "data/video": Buffer.alloc(600_000) };
    const { err } = await convert(project(), files);
    assertEquals(refused(err), ["data/big"]);
    assertStringIncludes(err, "save their data first");
    const { first } = await converted(project(), files, "--waive volumes --waive data/big");
    assertEquals(first.volumes?.[0]?.checkout, {});
  }
});

Deno.test("from-compose ships a database in a folder that is read-only", async () => {
  assertEquals((await convert(project(":ro"), { "data/a.db": SQLITE })).code, EXIT.ok);
});

const NO_GIT = missingProgram("git");
const SKIPPED = NO_GIT ? ` (skipped: ${NO_GIT})` : "";
const GIT_TITLE = `from-compose ships what Git tracks, and notes ignored files${SKIPPED}`;

Deno.test(GIT_TITLE, { ignore: NO_GIT !== null }, async () => {
  const files = { ".gitignore": "*.db\n*.log", "data/café*.db": SQLITE, "data/run.log": "a", "data/new.ini": "b" };
  const track = async (cwd: string) => {
    await runProgram("git", ["init"], { cwd });
    await runProgram("git", ["add", "--force", "data/café*.db"], { cwd });
  };
  const { containers: [first], err } = await convert(project(), files, "", track);
  assertEquals(first?.volumes?.[0]?.checkout?.files?.length, 3);
  assertEquals(noted(err, "Git ignores"), ["web: ./data/run.log"]);
  const local = { "data/café*.db-wal": "", "data/ignored.db": SQLITE, "data/untracked": SQLITE };
  assertEquals(refused((await convert(project(), { ...files, ...local }, "", track)).err), Object.keys(local));
});

Deno.test(`an ignored single file gets no note if it is empty${SKIPPED}`, { ignore: NO_GIT !== null }, async () => {
  const compose = web("volumes: [./acme.json:/acme.json, ./state.json:/state.json, ./data:/data]");
  const files = { ".gitignore": "*.json", "acme.json": "", "state.json": "{}", "data/empty.json": "" };
  const { err } = await convert(compose, files, "", async (cwd) => void await runProgram("git", ["init"], { cwd }));
  assertEquals(noted(err, "Git ignores").join().match(/[\w/.]+\.json/g), ["./state.json", "./data/empty.json"]);
});
