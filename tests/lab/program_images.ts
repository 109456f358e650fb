/**
 * Container images of Debian's mosquitto and nginx, in a real registry that needs a login.
 *
 * @module
 */
import { assert } from "@std/assert";
import { DEB_ARCHITECTURES } from "../../build/debian_packages.ts";
import { sha256Hex } from "../../contracts/digest.ts";
import { OCI_MANIFEST_TYPE } from "../../contracts/oci_artifact.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { runProgram } from "../../testing/run_program.ts";
import { startDockerRegistry } from "../../testing/servers/artifacts/docker_registry.ts";
import { findServer } from "../../testing/servers/artifacts/find_server.ts";
import { createTestAuthority } from "../../testing/servers/https/test_authority.ts";
import { bootstrap } from "./lab_image.ts";
import { labCache, makeRunFolder, removeRunFolder } from "./run_folder.ts";

const PACKAGES = ["mosquitto", "mosquitto-clients", "nginx"];
/** The default command of each image. The names are those of the public images of these programs. */
const COMMANDS = { "eclipse-mosquitto:2": ["mosquitto"], "nginx:1": ["nginx", "-g", "daemon off;"] };

/** A running registry that holds the images. */
export interface ProgramRegistry extends AsyncDisposable {
  /** Host and port, as a device names it. */
  readonly host: string;
  readonly caCert: string;
  readonly user: string;
  readonly password: string;
}

/**
 * Starts the registry, and pushes the images.
 *
 * @param directory Where it keeps its files
 * @param address Where devices reach this machine's `127.0.0.1`
 */
export async function startProgramRegistry(directory: string, address: string): Promise<ProgramRegistry> {
  await using stack = new AsyncDisposableStack();
  const [user, password] = ["robot", crypto.randomUUID()];
  const hash = await runProgram("perl", ["-e", "print crypt(shift, shift)", password, `$2b$04$${".".repeat(22)}`]);
  const authority = await createTestAuthority();
  const { proxy: { port } } = stack.use(
    await startDockerRegistry({
      program: findServer("docker-registry") ?? "",
      directory,
      certificate: await authority.issue({ names: [address, "127.0.0.1"] }),
      htpasswd: `${user}:${hash}\n`,
    }),
  );
  using client = Deno.createHttpClient({ caCerts: [authority.caCert] });
  const send: Send = async (method, path, body, type = "application/octet-stream") => {
    const headers = { "authorization": `Basic ${btoa(`${user}:${password}`)}`, "content-type": type };
    const url = new URL(path, `https://127.0.0.1:${port}/v2/`);
    const response = await fetch(url, { client, method, headers, body: body?.slice() ?? null });
    const text = await response.text();
    assert(response.ok, `${method} ${path}: ${response.status} ${text}`);
    return response.headers.get("location") ?? "";
  };
  const layer = await programLayer();
  for (const [image, command] of Object.entries(COMMANDS)) await pushImage(send, image, layer, command);
  const running = stack.move();
  const host = `${address}:${port}`;
  return { host, caCert: authority.caCert, user, password, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

/** Makes a request of the registry. @returns the answer's `Location` */
type Send = (method: string, path: string, body?: Uint8Array, type?: string) => Promise<string>;

async function pushImage(send: Send, image: string, layer: Uint8Array, command: readonly string[]): Promise<void> {
  const [name, tag] = image.split(":");
  const pushBlob = async (mediaType: string, blob: Uint8Array) => {
    const digest = `sha256:${sha256Hex(blob)}`;
    await send("PUT", `${await send("POST", `${name}/blobs/uploads/`)}&digest=${digest}`, blob);
    return { mediaType, digest, size: blob.length };
  };
  const layers = [await pushBlob("application/vnd.oci.image.layer.v1.tar", layer)];
  const config = await pushBlob(
    "application/vnd.oci.image.config.v1+json",
    bytesOf({
      architecture: DEB_ARCHITECTURES[Deno.build.arch],
      os: "linux",
      config: { Cmd: command, Env: ["PATH=/usr/sbin:/usr/bin"] },
      rootfs: { type: "layers", diff_ids: layers.map(({ digest }) => digest) },
    }),
  );
  const manifest = bytesOf({ schemaVersion: 2, mediaType: OCI_MANIFEST_TYPE, config, layers });
  await send("PUT", `${name}/manifests/${tag}`, manifest, OCI_MANIFEST_TYPE);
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
