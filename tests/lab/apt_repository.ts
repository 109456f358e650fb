/**
 * A signed apt repository on this machine's loopback address, with packages made by the test, which every device of the lab
 * reaches. Its faults are switched on one by one.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { gzipSync } from "node:zlib";
import { DEB_ARCHITECTURES } from "../../build/debian_packages.ts";
import { runProgram } from "../../testing/run_program.ts";
import { endingWithUs, makeRunFolder, removeRunFolder } from "./run_folder.ts";

/** A package. */
export interface LabPackage {
  readonly name: string;
  readonly version: string;
  readonly depends?: string;
  readonly conflicts?: string;
  /** Path of a real package whose files and scripts it starts with. */
  readonly basedOn?: string;
  /** Files by path, without the first slash. A script is made executable. */
  readonly files?: Readonly<Record<string, string | Uint8Array>>;
  /** Those of them that are configuration. */
  readonly conffiles?: readonly string[];
  /** Body of the script that runs before it is unpacked. */
  readonly preinst?: string;
  /** Body of the script that configures it. */
  readonly postinst?: string;
  /** Body of the script that runs when its files are gone. */
  readonly postrm?: string;
  /** A line of its description in the index, for an index that must be large. */
  readonly remark?: string;
  /** Bytes of a file of its own, for packages that must be large. */
  readonly payloadBytes?: number;
}

/** What is wrong with the repository. */
export type RepositoryFault = "none" | "down" | "gone" | "other-key" | "future" | "bad-archive";

/** Programs that it needs, for a test that cannot run without them. */
export const REPOSITORY_TOOLS = ["dpkg-deb", "gpg", "gpg-agent"] as const;

const FUTURE_MS = 3 * 24 * 3_600_000;

/** An agent's socket is beside its keys, whose own path may be too long for one; in the machine's /run it would stay. */
const RUN_GPG =
  'mount -t tmpfs lab /run; mkdir /run/key; mount --bind "$1" /run/key; shift; exec gpg --homedir /run/key "$@"';

function gpg(keyFolder: string, args: readonly string[], stdin?: string): Promise<string> {
  const command = endingWithUs(["sh", "-euc", RUN_GPG, "sh", keyFolder, "--batch", ...args]);
  return runProgram(command.program, command.args, { stdin });
}

interface BuiltPackage {
  readonly name: string;
  readonly fileName: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly control: string;
}

/** Builds a package into a folder. */
export async function buildLabPackage(one: LabPackage, directory: string): Promise<BuiltPackage> {
  const folder = await Deno.makeTempDir({ dir: directory, prefix: "package-" });
  await Deno.chmod(folder, 0o755);
  if (one.basedOn === undefined) await Deno.mkdir(`${folder}/DEBIAN`, { mode: 0o755 });
  else await runProgram("dpkg-deb", ["--raw-extract", one.basedOn, folder]);
  const control = [
    `Package: ${one.name}`,
    `Version: ${one.version}`,
    "Architecture: all",
    "Maintainer: Lab <lab@localhost>",
    "Section: misc",
    "Priority: optional",
    ...(one.depends === undefined ? [] : [`Depends: ${one.depends}`]),
    ...(one.conflicts === undefined ? [] : [`Conflicts: ${one.conflicts}`]),
    "Description: a package of the lab",
    ...(one.remark === undefined ? [] : [` ${one.remark}`]),
  ].join("\n");
  await Deno.writeTextFile(`${folder}/DEBIAN/control`, `${control}\n`);
  const files = { [`usr/share/${one.name}/version`]: `${one.version}\n`, ...one.files };
  for (const [path, content] of Object.entries(files)) {
    await Deno.mkdir(`${folder}/${path.slice(0, path.lastIndexOf("/"))}`, { recursive: true, mode: 0o755 });
    if (typeof content !== "string") await Deno.writeFile(`${folder}/${path}`, content);
    else await Deno.writeTextFile(`${folder}/${path}`, content, { mode: content.startsWith("#!") ? 0o755 : 0o644 });
  }
  if (one.payloadBytes !== undefined) {
    const bytes = new Uint8Array(one.payloadBytes);
    for (let at = 0; at < bytes.byteLength; at += 65_536) crypto.getRandomValues(bytes.subarray(at, at + 65_536));
    await Deno.mkdir(`${folder}/srv/${one.name}`, { recursive: true, mode: 0o755 });
    await Deno.writeFile(`${folder}/srv/${one.name}/payload`, bytes);
  }
  if (one.conffiles !== undefined) {
    await Deno.writeTextFile(`${folder}/DEBIAN/conffiles`, one.conffiles.map((path) => `/${path}\n`).join(""));
  }
  for (const name of ["preinst", "postinst", "postrm"] as const) {
    if (one[name] === undefined) continue;
    await Deno.writeTextFile(`${folder}/DEBIAN/${name}`, `#!/bin/sh\nset -e\n${one[name]}\n`, { mode: 0o755 });
  }
  const fileName = `${one.name}_${one.version}_all.deb`;
  const path = `${directory}/${fileName}`;
  await runProgram("dpkg-deb", ["--build", "--root-owner-group", "-Znone", folder, path]);
  const bytes = await Deno.readFile(path);
  await Deno.remove(folder, { recursive: true });
  return { name: one.name, fileName, bytes, control };
}

/** A signed apt repository. */
export class AptRepository implements AsyncDisposable {
  readonly #directory: string;
  readonly #closing = new AbortController();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #files = new Map<string, Uint8Array<ArrayBuffer>>();
  readonly #packages = new Map<string, BuiltPackage>();
  #fault: RepositoryFault = "none";
  #changedMs = 0;

  readonly #address: string;

  private constructor(directory: string, address: string) {
    this.#directory = directory;
    this.#address = address;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, signal: this.#closing.signal, onListen: () => {} },
      (request) => this.#answer(new URL(request.url).pathname, request.headers),
    );
  }

  /**
   * Makes an empty one, and its keys.
   *
   * @param address Under which devices reach this machine's loopback interface. Default itself
   */
  static async start(address = "127.0.0.1"): Promise<AptRepository> {
    const directory = await makeRunFolder();
    const repository = new AptRepository(directory, address);
    for (const key of ["key", "other-key"]) {
      await Deno.mkdir(`${directory}/${key}`, { mode: 0o700 });
      const how = ["--passphrase", "", "--quick-generate-key", "lab@localhost", "rsa2048", "sign", "never"];
      await gpg(`${directory}/${key}`, how);
    }
    await repository.#publish();
    return repository;
  }

  /** The key that devices trust, as text. */
  key(): Promise<string> {
    return gpg(`${this.#directory}/key`, ["--armor", "--export", "lab@localhost"]);
  }

  /** Where a device finds its key. */
  readonly keyPath = "/etc/apt/keyrings/lab.asc";

  get port(): number {
    return this.#server.addr.port;
  }

  /** The line of a device's sources. */
  get sourcesLine(): string {
    return `deb [signed-by=${this.keyPath}] http://${this.#address}:${this.port} stable main\n`;
  }

  /** Switches a fault on, or all of them off. */
  async setFault(fault: RepositoryFault): Promise<void> {
    this.#fault = fault;
    await this.#publish();
  }

  /** Puts packages into the repository; a newer version takes the place of an older one. */
  async add(...packages: readonly LabPackage[]): Promise<void> {
    for (const one of packages) this.#packages.set(one.name, await this.build(one));
    await this.#publish();
  }

  /** Builds a package, without putting it into the repository. */
  build(one: LabPackage): Promise<BuiltPackage> {
    return buildLabPackage(one, this.#directory);
  }

  async #publish(): Promise<void> {
    const index = [...this.#packages.values()].map(({ fileName, bytes, control }) =>
      `${control}\nFilename: pool/${fileName}\nSize: ${bytes.byteLength}\nSHA256: ${sha256(bytes)}\n`
    ).join("\n");
    const encoder = new TextEncoder();
    const packages = encoder.encode(index);
    const dateMs = Date.now() + (this.#fault === "future" ? FUTURE_MS : 0);
    // Every package is for all architectures, and so is the index.
    const architectures = Object.values(DEB_ARCHITECTURES);
    // Mirrors have it packed, and list it unpacked as well.
    const packed = new Uint8Array(gzipSync(packages));
    const names = architectures.map((architecture) => `main/binary-${architecture}/Packages`);
    const release = [
      "Origin: Lab",
      "Label: Lab",
      "Suite: stable",
      "Codename: stable",
      `Date: ${new Date(dateMs).toUTCString()}`,
      `Architectures: ${architectures.join(" ")}`,
      "Components: main",
      "SHA256:",
      ...names.flatMap((name) => [
        ` ${sha256(packages)} ${packages.byteLength} ${name}`,
        ` ${sha256(packed)} ${packed.byteLength} ${name}.gz`,
      ]),
    ].join("\n");
    const key = this.#fault === "other-key" ? "other-key" : "key";
    const signed = await gpg(`${this.#directory}/${key}`, ["--clearsign", "--digest-algo", "SHA512"], `${release}\n`);
    this.#files.clear();
    // A second later than before, which is all that a mirror's answer can tell.
    this.#changedMs = Math.max(Date.now(), this.#changedMs + 1_000);
    this.#files.set("/dists/stable/InRelease", encoder.encode(signed));
    for (const name of names) this.#files.set(`/dists/stable/${name}.gz`, packed);
    for (const { fileName, bytes } of this.#packages.values()) this.#files.set(`/pool/${fileName}`, bytes);
  }

  #answer(path: string, asked: Headers): Response {
    if (this.#fault === "down") return new Response("", { status: 503 });
    const found = this.#files.get(decodeURIComponent(path));
    if (found === undefined || this.#fault === "gone") return new Response("", { status: 404 });
    const changed = new Date(this.#changedMs).toUTCString();
    if (asked.get("if-modified-since") === changed) return new Response(null, { status: 304 });
    if (this.#fault !== "bad-archive" || !path.startsWith("/pool/")) {
      const from = Number(/^bytes=(\d+)-$/.exec(asked.get("range") ?? "")?.[1] ?? found.length);
      const headers = { "last-modified": changed };
      if (from >= found.length || asked.get("if-range") !== changed) return new Response(found, { headers });
      const range = `bytes ${from}-${found.length - 1}/${found.length}`;
      return new Response(found.subarray(from), { status: 206, headers: { ...headers, "content-range": range } });
    }
    const altered = found.slice();
    altered[altered.byteLength - 1] = (altered.at(-1) ?? 0) ^ 1;
    return new Response(altered);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // A device whose power was cut never closes its connection.
    this.#closing.abort();
    await this.#server.finished;
    await removeRunFolder(this.#directory);
  }
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
