/**
 * The container images of the stack that moves from Docker: the real stack's programs, and Node-RED from the npm registry.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { moveIntoCache } from "../../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../../testing/run_program.ts";
import type { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { bootstrap } from "../lab_image.ts";
import { buildStackImage, ensureLayers } from "../real_stack/stack_images.ts";
import { labCache, makeRunFolder, removeRunFolder } from "../run_folder.ts";

const PACK_NODE_RED = fileURLToPath(new URL("pack_node_red.sh", import.meta.url));
const WEB_FILES = fileURLToPath(new URL("web_image", import.meta.url));
/** The last two provide `ldd`. */
const DEBIAN_PACKAGES = ["nodejs", "bash", "libc-bin"];
const NPM_PACKAGES = ["node-red@4.1.18", "pg@8.16.3"];
const PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin";

const WEB_CONFIG = { Cmd: ["nginx", "-e", "stderr"], Env: [PATH], StopSignal: "SIGQUIT" };
const NODE_RED_CONFIG = {
  Cmd: ["node", "/app/node_modules/node-red/red.js", "--userDir", "/data", "--settings", "/data/settings.cjs"],
  Env: [PATH, "NODE_PATH=/app/node_modules"],
  User: "1000:1000",
  Volumes: { "/uploads": {} },
};

/** Pushes `shop/db:1`, `shop/web:1` and `shop/node-red:1`. */
export async function pushShopImages(registry: RealRegistry, directory: string): Promise<void> {
  const db = await buildStackImage("db", "1");
  await registry.push("shop/db:1", db.layers, { config: db.config });

  const cached = await ensureLayers();
  const push = async (image: string, paths: readonly string[], config: object) => {
    const layers = await Promise.all([`${cached}/base.tar`, ...paths].map((path) => Deno.readFile(path)));
    await registry.push(image, layers, { config });
  };
  const webFiles = `${directory}/web-files.tar`;
  await runProgram("tar", ["--create", "--mode=a+rX", "--file", webFiles, "etc"], { cwd: WEB_FILES });
  await push("shop/web:1", [`${cached}/web.tar`, webFiles], WEB_CONFIG);
  await push("shop/node-red:1", [await ensureNodeRedLayer()], NODE_RED_CONFIG);
}

/** Returns the path of the layer with Node and Node-RED. It is made once, and kept beside the lab's images. */
async function ensureNodeRedLayer(): Promise<string> {
  const recipe = sha256Hex([...DEBIAN_PACKAGES, ...NPM_PACKAGES, await Deno.readTextFile(PACK_NODE_RED)].join());
  const path = `${labCache()}/node-red-${recipe.slice(0, 8)}.tar`;
  if (existsSync(path)) return path;
  const work = await makeRunFolder();
  try {
    await bootstrap("debian-12", DEBIAN_PACKAGES, work, "extract");
    await runProgram("sh", [PACK_NODE_RED, ...NPM_PACKAGES], { cwd: work });
    await moveIntoCache(`${work}/node-red.tar`, path);
    return path;
  } finally {
    await removeRunFolder(work);
  }
}
