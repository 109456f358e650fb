/**
 * Container images of Debian's mosquitto and nginx, in a real registry that needs a login.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/digest.ts";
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
  const layer = await programLayer();
  for (const [image, command] of Object.entries(COMMANDS)) {
    await registry.push(image, [layer], { config: { Cmd: command, Env: ["PATH=/usr/sbin:/usr/bin"] } });
  }
  stack.move();
  return registry;
}

/** A root file system with the packages, as a tar file. It is made once, and kept beside the lab's other images. */
async function programLayer(): Promise<Uint8Array> {
  const path = `${labCache()}/programs-${sha256Hex(bytesOf(PACKAGES)).slice(0, 8)}.tar`;
  if (await Deno.stat(path).then(() => false, () => true)) {
    const work = await makeRunFolder();
    try {
      await bootstrap("debian-12", PACKAGES, work);
      const unused = ["./dev/*", "./usr/share/doc", "./usr/share/locale", "./usr/share/man"];
      const excluded = unused.map((pattern) => `--exclude=${pattern}`);
      await runProgram("tar", ["-C", `${work}/root`, "--numeric-owner", ...excluded, "-cf", `${work}/layer.tar`, "."]);
      await Deno.rename(`${work}/layer.tar`, path);
    } finally {
      await removeRunFolder(work);
    }
  }
  return await Deno.readFile(path);
}
