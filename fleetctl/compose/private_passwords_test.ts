import { Buffer } from "node:buffer";
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { missingProgram } from "../../testing/find_program.ts";
import { convert, type Files, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { runProgram } from "../../testing/run_program.ts";
import { EXIT } from "../errors.ts";

const NO_GIT = missingProgram("git");
const KEY = "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n";

function testWithGit(title: string, test: () => Promise<void>): void {
  Deno.test(NO_GIT ? `${title} (skipped: ${NO_GIT})` : title, { ignore: NO_GIT !== null }, test);
}

function git(cwd: string, line: string) {
  return runProgram("git", ["-c", "user.name=test", "-c", "user.email=test@example.org", ...line.split(" ")], { cwd });
}

/** Converts a project of which Git tracks the Compose file and `tracked`, and checks that no output has the password. */
async function convertInGit(
  compose: string,
  files: Files,
  { flags = "", tracked = "", then = (_: string) => {} } = {},
) {
  const result = await convert(compose, files, flags, async (dir) => {
    await git(dir, "init");
    await git(dir, `add compose.yaml ${tracked}`.trim());
    await then(dir);
  });
  assert(!JSON.stringify(result).includes("hunter2"), JSON.stringify(result));
  const secrets = result.containers.flatMap(({ secrets = [] }) => secrets.map(({ env, name }) => `${env}=${name}`));
  return { ...result, secrets };
}

/** The waivers that the errors offer. */
function refused(err: string): string[] {
  return Array.from(err.matchAll(/error: .*\(or pass --waive (\S+)\)$/gm), ([, waiver = ""]) => waiver);
}

Deno.test("the cure for a missing password is not --env, which would be refused", async () => {
  for (const variable of ["X=$DB_PASSWORD", '"X=${DB_PASSWORD:?}"', "DB_PASSWORD"]) {
    const { err } = await convert(web(`environment: [${variable}]`));
    assertStringIncludes(err, "set DB_PASSWORD in .env, or pass --secret VARIABLE=NAME");
    assert(!err.includes("--env"), err);
  }
});

testWithGit("a password from an untracked file becomes a secret, whatever it is called on the way", async () => {
  const files = {
    ".env": "PLAIN=hunter2\nDB_PASSWORD=hunter2\nALIAS=${DB_PASSWORD}\nURL=sql://app:hunter2@db\nHOST=db",
    "app.env": "TOKEN=hunter2\nMODE=test",
    "tracked.env": "API_KEY=${PLAIN}",
  };
  for (
    const [keys, secret] of Object.entries({
      "environment: {DB_PASSWORD: $PLAIN}": "DB_PASSWORD=shop-plain",
      "environment: {X: $DB_PASSWORD}": "X=shop-db-password",
      "environment: [DB_PASSWORD=$PLAIN]": "DB_PASSWORD=shop-plain",
      "environment: [DB_PASSWORD]": "DB_PASSWORD=shop-db-password",
      "environment: {X: $ALIAS}": "X=shop-db-password",
      'environment: {X: "${UNSET:-${DB_PASSWORD:-default}}"}': "X=shop-db-password",
      "environment: [URL]": "URL=shop-url",
      'environment: ["DSN=sql://app:$PLAIN@$HOST"]': "DSN=shop-web-dsn",
      "env_file: app.env": "TOKEN=shop-token",
      "env_file: [{path: app.env, format: raw}]": "TOKEN=shop-token",
      "env_file: tracked.env": "API_KEY=shop-plain",
    })
  ) assertEquals((await convertInGit(web(keys), files, { tracked: "tracked.env" })).secrets, [secret], keys);
});

testWithGit("a password in one service is one in all, and the note says how to set it", async () => {
  const { containers, err, secrets } = await convertInGit(
    web(
      'environment: {WORD: $WORD, HOST: $HOST, URL: "sql://app:$WORD@$HOST", COPY: $COPY}',
      "  db: {image: db, environment: {DB_PASSWORD: $WORD, USER: $USER}}",
    ),
    { ".env": "WORD=hunter2-hunter2\nHOST=db\nUSER=app\nCOPY=app/hunter2-hunter2" },
  );
  assertEquals(secrets, ["WORD=shop-word", "URL=shop-web-url", "COPY=shop-copy", "DB_PASSWORD=shop-word"]);
  assertEquals(containers.map(({ env }) => env), [{ HOST: "db" }, { USER: "app" }]);
  assertEquals(noted(err, "their files no longer deliver them").map((line) => line.replace(/\S*\.env/, ".env")), [
    "web, db: fleetctl secret set shop-word --group edge  # WORD in .env",
    "web: fleetctl secret set shop-web-url --group edge  # all of URL, with WORD in .env filled in",
    "web: fleetctl secret set shop-copy --group edge  # COPY in .env",
  ]);
});

testWithGit("variables of one name from different files get different secrets, with valid names", async () => {
  const long = `${"A".repeat(60)}_TOKEN`;
  const { secrets } = await convertInGit(
    web("env_file: a.env", "  db: {image: db, env_file: b.env}"),
    { "a.env": "PASSWORD=hunter2", "b.env": `PASSWORD=hunter2\nA_TOKEN=hunter2a\na.token=hunter2b\n${long}=hunter2` },
  );
  assertEquals(secrets.slice(0, 2), ["PASSWORD=shop-web-password", "PASSWORD=shop-db-password"]);
  assertEquals(new Set(secrets.map((secret) => secret.split("=")[1])).size, 5);
});

testWithGit("a private password is refused where no secret can replace it, and no message shows it", async () => {
  const files = { ".env": "PLAIN=hunter2\nTOKEN=hunter2\nPADDED_KEY=hunter2==" };
  const config = (source: string) => web("configs: [app]", `configs: {app: {${source}}}`);
  for (
    const [compose, waiver] of [
      [web("command: serve $TOKEN"), "TOKEN"],
      [web("command: [serve, --password, $PLAIN]"), "PLAIN"],
      [web("entrypoint: serve $PLAIN, environment: {PASSWORD: $PLAIN}"), "PLAIN"],
      [web("healthcheck: {test: mysqladmin ping -p$PLAIN}"), "PLAIN"],
      [web("labels: [db.password=$PLAIN]"), "PLAIN"],
      [web("x-harmony-fleet: {env: {PASSWORD: $PLAIN}}"), "PLAIN"],
      [web("cap_add: [$TOKEN]"), "TOKEN"],
      [web("environment: [$PADDED_KEY]"), "PADDED_KEY"],
      [config('content: "password = $PLAIN"'), "PLAIN"],
      [config("environment: TOKEN"), "TOKEN"],
      [web("command: serve $PLAIN", "secrets: {login: {environment: PLAIN}}"), "PLAIN"],
      [web('x-harmony-fleet: {files: [{target: /a, content: "token=$PLAIN"}]}'), "PLAIN"],
    ] as const
  ) {
    const { code, err } = await convertInGit(compose, files);
    assertEquals([code, refused(err), /hunter2/i.test(err)], [EXIT.badDocument, [waiver], false], compose);
  }
  const replaced = web("command: serve $PLAIN, environment: {X: $PLAIN}");
  const { err } = await convertInGit(replaced, files, { flags: "--secret X=x" });
  assertStringIncludes(err, "list PLAIN under environment, and let a shell in the container read it as $$PLAIN");
});

testWithGit("a password that the manifest would not have needs neither a secret nor a waiver", async () => {
  const { code, secrets } = await convertInGit(
    web(
      'environment: [A=$TOKEN, A=plain, "HAS=${TOKEN:+yes}"], labels: {"not valid": $TOKEN}, build: {args: [TOKEN]}',
      "  debug: {image: a, profiles: [debug], command: $TOKEN}",
    ),
    { ".env": "TOKEN=hunter2" },
  );
  assertEquals([code, secrets], [EXIT.ok, []]);
});

Deno.test("a password from --env, or from a file outside Git, is refused until a secret or a waiver settles it", async () => {
  const compose = web("environment: {DB_PASSWORD: $WORD}");
  for (
    const [files, flags, reason] of [
      [{}, "--env WORD=hunter2", "the password WORD from --env;"],
      [{ ".env": "WORD=hunter2" }, "", ".env, which might not be in Git ("],
    ] as const
  ) {
    const { code, err } = await convert(compose, files, `${flags} --waive environment`.trim());
    assertEquals([code, refused(err), err.includes("hunter2")], [EXIT.badDocument, ["WORD"], false]);
    assertStringIncludes(err, reason);
    assertStringIncludes(
      err,
      "'fleetctl secret set shop-word --group edge' and pass --secret web.DB_PASSWORD=shop-word",
    );
    const settle = async (flag: string) => (await convert(compose, files, `${flags} ${flag}`.trim())).containers[0];
    const secrets = [{ name: "shop-word", env: "DB_PASSWORD" }];
    assertEquals((await settle("--secret web.DB_PASSWORD=shop-word"))?.secrets, secrets);
    for (const name of ["WORD", "DB_PASSWORD"]) {
      assertEquals((await settle(`--waive ${name}`))?.env, { DB_PASSWORD: "hunter2" });
    }
  }
});

Deno.test("the refusal of a password does not repeat the name of a variable that is passed on", async () => {
  const { err } = await convert(web("environment: {DB_PASSWORD: $DB_PASSWORD}"), { ".env": "DB_PASSWORD=hunter2" });
  assertMatch(err, /DB_PASSWORD has a password from \S*\.env, which might not be in Git \(/);
});

Deno.test("outside Git, only the first Compose file may give a password to the manifest", async () => {
  const compose = web("environment: {SAMPLE_TOKEN: sample}");
  assertEquals((await convert(compose)).containers[0]?.env, { SAMPLE_TOKEN: "sample" });
  const files = { "site.yaml": "services: {web: {environment: {DB_PASSWORD: hunter2}}}" };
  const { code, err } = await convert(compose, files, "@/site.yaml");
  assertEquals([code, refused(err), err.includes("hunter2")], [EXIT.badDocument, ["DB_PASSWORD"], false]);
});

Deno.test("--secret needs no value for its variable, as in a clone without .env", async () => {
  for (const entry of ['["TOKEN=${TOKEN:?}"]', '{TOKEN: "${TOKEN:?}"}', "[TOKEN=$TOKEN]", "[TOKEN]"]) {
    const { containers: [first], err } = await convert(web(`environment: ${entry}`), {}, "--secret TOKEN=door");
    assertEquals([first?.secrets, err.includes("--env")], [[{ name: "door", env: "TOKEN" }], false], err);
  }
});

testWithGit("an edit of a Compose file does not make the passwords private that Git has", async () => {
  const then = (dir: string) => Deno.writeTextFile(`${dir}/compose.yaml`, "# edited\n", { append: true });
  const { containers: [first] } = await convertInGit(web("environment: {TOKEN: pa$$word}"), {}, { then });
  assertEquals(first?.env, { TOKEN: "pa$word" });
});

testWithGit("a waiver keeps a variable of an untracked file in the manifest", async () => {
  const compose = web("environment: [LICENSE_KEY], command: run $LICENSE_KEY");
  const { containers: [first], err } = await convertInGit(compose, { ".env": "LICENSE_KEY=free" }, {
    flags: "--waive LICENSE_KEY",
  });
  assertEquals([first?.env, first?.command], [{ LICENSE_KEY: "free" }, ["run", "free"]]);
  assert(!err.includes("waives nothing"), err);
});

testWithGit("a tracked file's passwords stay in the manifest, except those that Git's copy lacks", async () => {
  const { containers: [first], err, secrets } = await convertInGit(
    web('environment: {A_TOKEN: null, B_TOKEN: null, C_TOKEN: "${UNSET:-default}"}'),
    { ".env": "A_TOKEN=public\nB_TOKEN=changeme\n" },
    { tracked: ".env", then: (dir) => Deno.writeTextFile(`${dir}/.env`, "A_TOKEN=public\r\nB_TOKEN=hunter2\r\n") },
  );
  assertEquals([first?.env, secrets], [{ A_TOKEN: "public", C_TOKEN: "default" }, ["B_TOKEN=shop-b-token"]]);
  assertEquals(noted(err, "look like passwords").length, 2);
});

testWithGit("included, extended and overriding files keep their private passwords too", async () => {
  const files = {
    "db/compose.yaml": "services: {db: {image: db, environment: [DB_PASSWORD]}}",
    "db/.env": "DB_PASSWORD=hunter2",
    "base.yaml": "services: {base: {environment: [TOKEN=hunter2]}}",
    "site.yaml": "services: {web: {environment: {API_KEY: hunter2, MODE: site}}}",
    "command.yaml": "services: {web: {command: serve --password=hunter2}}",
  };
  const compose = web("extends: {file: base.yaml, service: base}", "include: [db/compose.yaml]");
  const { secrets } = await convertInGit(compose, files, { flags: "@/site.yaml", tracked: "db/compose.yaml" });
  assertEquals(secrets, ["DB_PASSWORD=shop-db-password", "TOKEN=shop-web-token", "API_KEY=shop-web-api-key"]);
  assertEquals(refused((await convertInGit(compose, files, { flags: "@/command.yaml" })).err), ["web.command"]);
});

testWithGit("Git is asked about a link's target, in that file's own repository or worktree", async () => {
  const compose = web("env_file: [to-private, to-public, module/a.env, module/b.env, tree/public.env]");
  const files = {
    "private.env": "A_TOKEN=hunter2",
    "public.env": "B_TOKEN=public",
    "module/a.env": "C_TOKEN=public",
    "module/b.env": "D_TOKEN=hunter2",
  };
  const then = async (dir: string) => {
    for (const name of ["private", "public"]) await Deno.symlink(`${name}.env`, `${dir}/to-${name}`);
    for (const line of ["init", "add a.env", "commit -m first"]) await git(`${dir}/module`, line);
    for (const line of ["submodule add ./module", "add to-private", "commit -m first", "worktree add tree"]) {
      await git(dir, line);
    }
  };
  const { secrets } = await convertInGit(compose, files, { tracked: "public.env", then });
  assertEquals(secrets, ["A_TOKEN=shop-a-token", "D_TOKEN=shop-d-token"]);
});

testWithGit("a mounted file with a key or password is refused unless Git has it, or a waiver names it", async () => {
  const compose = web(
    'volumes: ["./certs:/certs:ro", "./app.ini:/app.ini", "./.env:/app/.env:ro"], configs: [login], ' +
      "environment: {PASSWORD: $WORD}",
    "configs: {login: {file: ./login.json}}",
  );
  const files = {
    ".env": "WORD=hunter2",
    "app.ini": Buffer.from("\ufeffpassword = hunter2\r\n", "utf16le"),
    "certs/ca.crt": "public",
    "certs/inner/server.key": KEY,
    "certs/test.key": KEY.replace("hunter2", "sample"),
    "login.json": `{"padding": "${"x".repeat(100_000)}", "token": "hunter2"}`,
  };
  const paths = ["./certs/inner/server.key", "./app.ini", "./.env", "./login.json"];
  const { err } = await convertInGit(compose, files, { tracked: "certs/test.key", flags: "--waive volumes" });
  assertEquals(refused(err), paths);
  assertStringIncludes(err, "under the service's secrets, with the target /certs/inner/server.key");
  assertEquals(err.match(/\S+(?= holds .* ship an empty file)/g), ["./app.ini"]);
  assertEquals(noted(err, "seem to hold a password"), ["web: /certs/test.key"]);
  const waivers = [...paths, "WORD", "certs/test.key"].map((path) => `--waive ${path}`).join(" ");
  assertEquals((await convert(compose, files, waivers)).code, EXIT.ok);
});
