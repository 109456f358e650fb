/**
 * The container images of the real stack, built from Debian's packages.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { moveIntoCache } from "../../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { bootstrap } from "../lab_image.ts";
import { labCache, makeRunFolder, removeRunFolder } from "../run_folder.ts";

const PACK_LAYERS = fileURLToPath(new URL("pack_layers.sh", import.meta.url));
const FILES = fileURLToPath(new URL("files", import.meta.url));
const PACKAGES = [
  ...["busybox", "mosquitto", "nginx", "postgresql-15", "python3-paho-mqtt", "python3-psycopg2", "redis-server"],
  // These two provide `ldd`.
  ...["bash", "libc-bin"],
];
const PATH = "PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/sbin:/usr/bin:/bin";

/** The configuration of each service's image. The stop signals are those of the public images. */
const CONFIGS = {
  api: { Cmd: ["python3", "/app/api.py"], Env: [PATH] },
  broker: { Cmd: ["mosquitto", "-c", "/app/mosquitto.conf"], Env: [PATH], User: "nobody" },
  db: {
    Cmd: ["sh", "/app/start.sh"],
    Env: [PATH, "PGDATA=/var/lib/postgresql/data", "PGHOST=/tmp", "PAGER=cat"],
    StopSignal: "SIGINT",
    User: "postgres",
  },
  web: { Cmd: ["nginx", "-e", "stderr", "-c", "/app/nginx.conf"], Env: [PATH], StopSignal: "SIGQUIT" },
} as const;

/** A service of `compose.yaml`. */
export type Service = keyof typeof CONFIGS;

interface StackImage {
  /** One uncompressed tar for each layer. */
  readonly layers: readonly Uint8Array[];
  readonly config: object;
}

/**
 * Builds a version of a service's image. Its last layer has the service's folder of `files/` as `/app`, and the version as
 * `/app/version`. The API has Python in that layer too, like an application that bundles its dependencies.
 */
export async function buildStackImage(service: Service, version: string): Promise<StackImage> {
  const cached = await ensureLayers();
  const work = await makeRunFolder();
  try {
    const [base, programs, app] = [`${cached}/base.tar`, `${cached}/${service}.tar`, `${work}/app.tar`] as const;
    const isBundled = service === "api";
    if (isBundled) await Deno.copyFile(programs, app);
    await runProgram("cp", ["-r", `${FILES}/${service}`, `${work}/app`]);
    await Deno.writeTextFile(`${work}/app/version`, version);
    await runProgram("tar", ["--append", "--mode=a+rX", "--file", app, "app"], { cwd: work });
    const paths = isBundled ? [base, app] : [base, programs, app];
    return { layers: await Promise.all(paths.map((path) => Deno.readFile(path))), config: CONFIGS[service] };
  } finally {
    await removeRunFolder(work);
  }
}

/** Returns the folder with the layers of Debian's programs. It is made once, and kept beside the lab's images. */
export async function ensureLayers(): Promise<string> {
  const recipe = sha256Hex(PACKAGES.join() + await Deno.readTextFile(PACK_LAYERS));
  const folder = `${labCache()}/real-stack-${recipe.slice(0, 8)}`;
  if (existsSync(folder)) return folder;
  const work = await makeRunFolder();
  try {
    await bootstrap("debian-12", PACKAGES, work, "extract");
    await runProgram("sh", [PACK_LAYERS], { cwd: work });
    await moveIntoCache(`${work}/layers`, folder);
    return folder;
  } finally {
    await removeRunFolder(work);
  }
}
