/**
 * Container images of Debian's programs: mosquitto and nginx in a real registry that needs a login, and PostgreSQL.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { runProgram } from "../../testing/run_program.ts";
import { RealRegistry } from "../../testing/servers/podman/real_registry.ts";
import { bootstrap } from "./lab_image.ts";
import { labCache, makeRunFolder, removeRunFolder } from "./run_folder.ts";

const PACKAGES = ["mosquitto", "mosquitto-clients", "nginx"];
/** The default command of each image. The names are those of the public images of these programs. */
const COMMANDS = { "eclipse-mosquitto:2": ["mosquitto"], "nginx:1": ["nginx", "-g", "daemon off;"] };

/**
 * Starts the registry, and pushes the images.
 *
 * @param directory Where it keeps its files
 * @param address Where devices reach this machine's `127.0.0.1`
 */
export async function startProgramRegistry(directory: string, address: string): Promise<RealRegistry> {
  await using stack = new AsyncDisposableStack();
  const registry = stack.use(await RealRegistry.start(directory, address));
  const layer = await Deno.readFile(await programLayer(PACKAGES));
  for (const [image, command] of Object.entries(COMMANDS)) {
    await registry.push(image, [layer], { config: { Cmd: command, Env: ["PATH=/usr/sbin:/usr/bin"] } });
  }
  stack.move();
  return registry;
}

/** The path of a tar file with a root file system that has the packages. It is made once, and kept beside the lab's images. */
export async function programLayer(packages: readonly string[]): Promise<string> {
  const path = `${labCache()}/programs-${sha256Hex(bytesOf(packages)).slice(0, 8)}.tar`;
  if (await Deno.stat(path).then(() => false, () => true)) {
    const work = await makeRunFolder();
    try {
      await bootstrap("debian-12", packages, work);
      const unused = ["./dev/*", "./usr/share/doc", "./usr/share/locale", "./usr/share/man"];
      // PostgreSQL's compiler for long queries, and its default cluster, would double the size of its image.
      const large = ["./usr/lib/*/libLLVM*", "./usr/lib/*/libz3*", "./var/lib/postgresql/*"];
      const excluded = [...unused, ...large].map((pattern) => `--exclude=${pattern}`);
      await runProgram("tar", ["-C", `${work}/root`, "--numeric-owner", ...excluded, "-cf", `${work}/layer.tar`, "."]);
      await Deno.rename(`${work}/layer.tar`, path);
    } finally {
      await removeRunFolder(work);
    }
  }
  return path;
}
