/**
 * Compares our reading of generated projects with Compose's own. `docker-compose config` prints a project as one file in
 * the long syntax, with nothing left to merge or interpolate, and that file must convert to the same containers.
 *
 * `COMPOSE_SEEDS=100-999` runs other seeds. About one in a hundred fails through a fault of Compose 5.5: where `extends`
 * and other files give an item the values A, B and A again, it skips the repetition, and B wins.
 */
import { assert, assertEquals } from "@std/assert";
import { dirname, join } from "node:path";
import { convertCompose } from "../../../fleetctl/compose/convert.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { generateProject } from "./compose_generator.ts";

const [FIRST_SEED = 1, LAST_SEED = FIRST_SEED] = (Deno.env.get("COMPOSE_SEEDS") ?? "1-30").split("-").map(Number);

async function composeConfig(program: string, dir: string, files: readonly string[]): Promise<string> {
  const { stderr, stdout, success } = await new Deno.Command(program, {
    args: [...files.flatMap((file) => ["--file", file]), "config"],
    cwd: dir,
    clearEnv: true,
    // It needs no daemon, and must not find this machine's.
    env: { HOME: dir, DOCKER_HOST: `unix://${dir}/no.sock` },
  }).output();
  assert(success, new TextDecoder().decode(stderr));
  // An absolute path would mean the device. No volume or secret of ours gets the project's name.
  return new TextDecoder().decode(stdout).replaceAll(`${dir}/`, "./").replace(/^ {4}name: \S+_\w+\n/gm, "");
}

async function reading(files: readonly string[]) {
  const { findings, manifest } = await convertCompose({ files, name: "shop", group: ["edge"] });
  // Services that inherit a port clash on a device, but can still be compared.
  const errors = findings.filter(({ kind, message }) => kind === "error" && !message.startsWith("in the manifest"));
  assertEquals(errors, []);
  return sorted(manifest);
}

/** Compose sorts what it prints. Only the order of a command's words has a meaning. */
function sorted(value: unknown, key = ""): unknown {
  if (typeof value !== "object" || value === null || key === "command" || key === "entrypoint") return value;
  if (!Array.isArray(value)) {
    const members = Object.entries(value).sort(([one], [other]) => one.localeCompare(other));
    return Object.fromEntries(members.map(([name, member]) => [name, sorted(member, name)]));
  }
  const rank = (item: unknown) => Object(item).name + JSON.stringify(item);
  return value.map((item) => sorted(item)).sort((one, other) => rank(one).localeCompare(rank(other)));
}

testWith("docker-compose", "from-compose reads generated projects as docker-compose does", async (program) => {
  for (let seed = FIRST_SEED; seed <= LAST_SEED; seed++) {
    await inTempDir(async (parent) => {
      // Compose names a project after its folder, and we after the deployment.
      const dir = `${await Deno.realPath(parent)}/shop`;
      const { files, named } = generateProject(seed);
      for (const [name, content] of Object.entries(files)) {
        await Deno.mkdir(dirname(join(dir, name)), { recursive: true });
        await Deno.writeTextFile(`${dir}/${name}`, content);
      }
      try {
        await Deno.writeTextFile(`${dir}/joined.yaml`, await composeConfig(program, dir, named));
        assertEquals(await reading(named.map((name) => `${dir}/${name}`)), await reading([`${dir}/joined.yaml`]));
      } catch (cause) {
        const shown = Object.entries(files).filter(([name]) => name.endsWith(".yaml")).flat().join("\n");
        throw new Error(`seed ${seed}, naming ${named.join(" and ")}:\n${shown}`, { cause });
      }
    });
  }
});
