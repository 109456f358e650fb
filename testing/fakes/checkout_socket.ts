/**
 * The part of Podman's API that checkouts use, for a {@link FakeEngine} at a socket.
 *
 * The agent changes a volume through scripts in a temporary container. No script runs here: the engine's files in
 * memory change as the script's arguments say. Only the record and the answer reach the disk, where the agent reads them.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { SUCCESS_EXIT_CODE } from "../../agent/podman/api/file_editor.ts";
import { mountedFileBeside } from "../../agent/podman/checkout/podman_checkout_storage.ts";
import { MOUNTED_FILE } from "../../agent/podman/checkout/record.ts";
import { EXECUTE_SCRIPT, OWNER_SCRIPT, SURVEY_SCRIPT } from "../../agent/podman/checkout/scripts.ts";
import type { Found, Location, Operation } from "../../agent/podman/checkout/storage.ts";
import { engineError } from "../../agent/podman/engine_error.ts";
import { savedEditsVolume } from "../../contracts/containers/checkout.ts";
import type { FakeEngine } from "./fake_engine.ts";

const EDITOR = "fleet-volume-editor";
const OWNER_PROBE = "fleet-volume-owner";

/** The parts of a temporary container's create request that matter here. */
interface Helper {
  readonly name: string;
  readonly entrypoint?: readonly string[];
  readonly command?: readonly string[];
  readonly user?: string;
  readonly secrets?: readonly { readonly Source: string; readonly Target: string }[];
}

export class CheckoutSocket {
  readonly #engine: FakeEngine;
  readonly #folder: string;
  readonly #helpers = new Map<string, Helper>();

  /** @param folder Where the volumes have their folders. It is created with the first volume */
  constructor(engine: FakeEngine, folder: string) {
    this.#engine = engine;
    this.#folder = folder;
  }

  /** Answers a request at `/libpod/KIND/NAME/ACTION`. Undefined if checkouts have nothing to do with it. */
  async answer(kind: string, name: string, action: string, request: Request): Promise<Response | undefined> {
    if (kind === "volumes" && name === "create") {
      const Mountpoint = this.#dataOf((await request.json()).Name);
      await Deno.mkdir(Mountpoint, { recursive: true });
      return Response.json({ Mountpoint }, { status: 201 });
    }
    if (kind === "volumes" && action === "json") {
      const Mountpoint = this.#dataOf(name);
      await this.#showOnlyLink(name);
      return existsSync(Mountpoint) ? Response.json({ Mountpoint }) : new Response(null, { status: 404 });
    }
    if (kind !== "containers") return undefined;
    if (name === "create") {
      const helper: Helper = await request.clone().json();
      if (helper.name !== EDITOR && helper.name !== OWNER_PROBE) return undefined;
      this.#helpers.set(helper.name, helper);
      return Response.json({ Id: helper.name }, { status: 201 });
    }
    const helper = this.#helpers.get(name);
    if (helper === undefined) return undefined;
    if (request.method === "DELETE") this.#helpers.delete(name);
    if (action === "start") await this.#run(helper);
    if (action !== "wait") return new Response(null, { status: 204 });
    // Agents before 0.5.0 run their scripts without an entrypoint.
    return new Response(helper.entrypoint === undefined ? "0" : `${SUCCESS_EXIT_CODE}`);
  }

  #dataOf(volume: string): string {
    return `${this.#folder}/${volume}/_data`;
  }

  /** The agent counts the links of a mounted file on the disk, so a file stands there while it has no other link. */
  async #showOnlyLink(volume: string): Promise<void> {
    const { volumeFiles } = this.#engine;
    const path = mountedFileBeside(this.#dataOf(volume));
    const isOnlyLink = volumeFiles.volumes.has(volume) && await volumeFiles.isOnlyLink(volume, MOUNTED_FILE);
    await (isOnlyLink ? Deno.writeTextFile(path, "") : rm(path, { force: true }));
  }

  async #run(editor: Helper): Promise<void> {
    const [, , script, , state = "", ...args] = editor.command ?? [];
    const volume = state.split("/")[2] ?? "";
    const save = async (name: string, text: string) => {
      const folder = state.replace("/file", () => this.#folder);
      await Deno.mkdir(folder, { recursive: true });
      await Deno.writeTextFile(`${folder}/${name}`, text);
    };
    if (script === SURVEY_SCRIPT) return await save("answer", await this.#survey(volume, args.slice(3)));
    if (script === OWNER_SCRIPT) return await save("answer", ownerOf(this.#helpers.get(OWNER_PROBE)?.user));
    if (script !== EXECUTE_SCRIPT) throw engineError("E_ENGINE_REFUSED", "this simulated Podman runs no scripts");
    for (let start = 0; start < args.length; start += 5) {
      const operation = operationOf(volume, args.slice(start, start + 5), (prefix) => this.#contentOf(editor, prefix));
      await this.#engine.volumeFiles.execute(volume, [operation]);
      if (operation.kind === "record") await save("record", operation.text);
    }
  }

  async #survey(volume: string, paths: readonly string[]): Promise<string> {
    const locations = paths.map((path) => locationOf(volume, path));
    const { copied, found, lastNumber } = await this.#engine.volumeFiles.survey(volume, locations);
    return [lastNumber, ...locations.map((at) => surveyLineOf(found.get(at), copied.has(at)))].join("\n");
  }

  #contentOf({ secrets = [] }: Helper, prefix: string): Uint8Array {
    const pieces = secrets.filter(({ Target }) => Target.startsWith(prefix));
    return Buffer.concat(pieces.map(({ Source }) => this.#engine.secretValues.get(Source) ?? new Uint8Array()));
  }
}

/** These images have neither folders nor accounts, so a user counts only if it is given as numbers. */
function ownerOf(user = ""): string {
  const [, uid = "0", gid = "0"] = /^(\d+)(?::(\d+))?/.exec(user) ?? [];
  return `${uid}:${gid}`;
}

/** The location of a path in the editor's container, which is `/file/VOLUME/FOLDER/…`. */
function locationOf(volume: string, path: string): Location {
  const [, , name, folder, ...rest] = path.split("/");
  const below = rest.map((part) => `/${part}`).join("");
  if (name === savedEditsVolume(volume)) return `saved${below}`;
  return folder === "_data" ? `data${below}` : `state${below}`;
}

function surveyLineOf(found: Found | undefined, isCopied: boolean): string {
  if (found === undefined) return "absent";
  const line = (detail: string | number) => `${found.kind} ${found.owner} ${detail} ${isCopied ? "yes" : "no"}`;
  if (found.kind === "file") return line(found.sha256);
  return line(found.kind === "folder" ? found.files : found.stamp);
}

function operationOf(volume: string, words: readonly string[], contentOf: (prefix: string) => Uint8Array): Operation {
  const [word, path = "", first = "", owner = "", mode = ""] = words;
  const kind = word as Operation["kind"];
  const at = locationOf(volume, path);
  switch (kind) {
    case "record":
      return { kind, text: new TextDecoder().decode(contentOf(first)) };
    case "sync":
      return { kind };
    case "write":
      return { kind, at, bytes: contentOf(first), owner, mode };
    case "move":
    case "link":
      return { kind, at, to: locationOf(volume, first) };
    case "make-folder":
    case "chown":
      return { kind, at, owner: first };
    default:
      return { kind, at };
  }
}
