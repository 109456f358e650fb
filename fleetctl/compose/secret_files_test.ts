import { assertEquals, assertStringIncludes } from "@std/assert";
import { convert, converted, convertFile, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { inTempDir } from "../../testing/temp_files.ts";
import { EXIT } from "../errors.ts";

const FILES = { "conf/app.yaml": "plain", "conf/keys": "DOOR=sesame" };
const IN_PLACE = "secrets: [{source: keys, target: /conf/keys}]";

const project = (keys: string, other = "", file = "./conf/keys") =>
  web(keys, `  other: {image: a, ${other}}\n`) +
  `secrets: {keys: {file: "${file}"}}\nconfigs: {copy: {file: conf/keys}}`;

Deno.test("a secret's file is left out if no service misses it", async () => {
  for (
    const compose of [
      project(`volumes: [./conf:/conf], ${IN_PLACE}`),
      project(`volumes: [./conf:/conf], ${IN_PLACE}`, "volumes: [./conf:/in, /dev/null:/in/keys]"),
      project(`volumes: ["./conf:/run/secrets:ro"], secrets: [keys]`),
      project(`volumes: [./conf/keys:/conf/keys, ./conf/app.yaml:/app], ${IN_PLACE}`),
      project(`configs: [{source: copy, target: /conf/keys}], volumes: [./conf/app.yaml:/app], ${IN_PLACE}`),
    ]
  ) {
    const text = JSON.stringify(await converted(compose, FILES));
    assertEquals([text.includes("plain"), text.includes("sesame")], [true, false], compose);
  }
});

Deno.test("a service that would miss a secret's file is refused despite a waiver", async () => {
  for (
    const [compose, service, target] of [
      [project("volumes: [./conf:/conf], secrets: [keys]"), "web", "/conf/keys"],
      [project("volumes: [./conf:/conf]"), "web", "/conf/keys"],
      [project(`volumes: [./conf:/conf], ${IN_PLACE}`, `volumes: ["./conf:/in:ro"]`), "other", "/in/keys"],
      [project("volumes: [./conf/keys:/keys]"), "web", "/keys"],
      [project("volumes: [./link:/conf]"), "web", "/conf/keys"],
      [project("volumes: [./conf:/conf]", "", "link/keys"), "web", "/conf/keys"],
      [project("configs: [copy]"), "web", "/copy"],
    ] as const
  ) {
    const { code, err } = await convert(
      compose,
      FILES,
      "--waive volumes",
      (dir) => Deno.symlink("conf", `${dir}/link`),
    );
    assertEquals(code, EXIT.badDocument, compose);
    assertStringIncludes(err, "/keys holds the secret keys");
    assertStringIncludes(err, `add '{source: keys, target: ${target}}' to the secrets of ${service}`);
  }
});

Deno.test("a secret's file is found behind ~, $HOME and $PWD", () =>
  inTempDir(async (home) => {
    await Deno.mkdir(`${home}/shop/conf`, { recursive: true });
    for (const [name, text] of Object.entries(FILES)) await Deno.writeTextFile(`${home}/shop/${name}`, text);
    for (const file of ["~/shop/conf/keys", "$HOME/shop/conf/keys", "${PWD}/conf/keys"]) {
      const path = `${home}/shop/compose.yaml`;
      await Deno.writeTextFile(path, project(`volumes: [./conf:/conf], ${IN_PLACE}`, "", file));
      const text = JSON.stringify((await convertFile(path, home)).containers);
      assertEquals([text.includes("plain"), text.includes("sesame")], [true, false], file);
    }
  }));

Deno.test("a secret whose file cannot be found does not stop the conversion", async () => {
  for (const file of ["./conf/absent", "${KEYS:?}", "./${KEYS}", "~/absent"]) {
    const { code, err } = await convert(project("volumes: [./conf:/conf], secrets: [keys]", "", file), FILES);
    assertEquals(code, EXIT.ok, err);
    assertEquals(noted(err, "no mounted folder holds"), file === "./conf/absent" ? [] : ["keys"]);
  }
});

Deno.test("from-compose takes no variable from an env_file that holds a secret", async () => {
  const compose = web("env_file: conf/keys", "secrets: {keys: {file: conf/keys}}");
  const { code, err } = await convert(compose, FILES);
  assertEquals(code, EXIT.badDocument);
  assertStringIncludes(err, "pass --secret DOOR=SECRET");
  const { first } = await converted(compose, FILES, "--secret DOOR=door");
  assertEquals([first.env, first.secrets], [undefined, [{ name: "door", env: "DOOR" }]]);
});
