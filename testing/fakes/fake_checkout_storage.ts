/**
 * The files of volumes in memory, for checkouts, with power cuts and a full disk on demand.
 *
 * @module
 */
import {
  type CheckoutStorage,
  COUNTED_FILES_MAX,
  type Found,
  type Location,
  type Operation,
  type Survey,
} from "../../agent/podman/checkout/storage.ts";
import { DiskFullError, engineError } from "../../agent/podman/engine_error.ts";
import type { CheckoutRequest } from "../../agent/podman/port.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { EMPTY_FOLDER, type Files, LINK } from "../samples/checkout_samples.ts";

type FakeNode =
  | { readonly kind: "file"; readonly owner: string; readonly mode: string; readonly content: string | Uint8Array }
  | { readonly kind: "folder" | "link"; readonly owner: string };

const ROOT_FOLDER: FakeNode = { kind: "folder", owner: "0:0" };
const RECORD = "state/record";

/** The three areas of one volume. */
export class FakeVolume {
  nodes = new Map<string, FakeNode>(["data", "saved", "state"].map((area) => [area, ROOT_FOLDER]));
  /** The locations that the script for moving from Docker has recorded. */
  readonly copied = new Set<Location>();
  #durable = new Map(this.nodes);
  #unsynced: Operation[] = [];

  /** Replaces what is at each path as a program would, creates missing folders, and syncs. Undefined deletes. */
  write(files: Readonly<Record<string, string | undefined>>, area = "data"): void {
    for (const [path, text] of Object.entries(files)) {
      if (text === LINK) this.#put(`${area}/${path}`, { kind: "link", owner: "0:0" });
      else this.#put(`${area}/${path}`, text === undefined ? undefined : fileOf(text));
    }
    this.#sync();
  }

  read(area = "data"): Files {
    return Object.fromEntries(
      this.below(area).flatMap((at) => {
        const node = this.nodes.get(at);
        const path = at.slice(area.length + 1);
        if (node?.kind === "folder") return this.below(at).length === 0 ? [[path, EMPTY_FOLDER]] : [];
        return [[path, node?.kind === "file" ? textOf(node.content) : LINK]];
      }),
    );
  }

  #put(at: string, node: FakeNode | undefined): void {
    for (const key of this.below(at)) this.nodes.delete(key);
    this.nodes.delete(at);
    for (let folder = parentOf(at); node && this.nodes.get(folder)?.kind !== "folder"; folder = parentOf(folder)) {
      this.nodes.set(folder, { kind: "folder", owner: node.owner });
    }
    if (node) this.nodes.set(at, node);
  }

  below(at: string): string[] {
    return [...this.nodes.keys()].filter((key) => key.startsWith(`${at}/`));
  }

  /** Loses the operations since the last sync, except those that `survives` picks and that can do without the others. */
  powerCut(survives: () => boolean): void {
    this.nodes = new Map(this.#durable);
    for (const operation of this.#unsynced.filter(survives)) {
      // A file's name can reach the disk without its content.
      const isTorn = operation.kind === "write" && !survives();
      this.#apply(isTorn ? { ...operation, bytes: new Uint8Array() } : operation);
    }
    this.#sync();
  }

  execute(operation: Operation): void {
    const problem = this.#apply(operation);
    if (problem !== undefined) throw engineError("E_ENGINE_REFUSED", `Cannot ${operation.kind}: ${problem}`);
    if (operation.kind === "sync" || operation.kind === "record") this.#sync();
    else this.#unsynced.push(operation);
  }

  #sync(): void {
    this.#durable = new Map(this.nodes);
    this.#unsynced = [];
  }

  /** @returns why the operation is impossible, if it is */
  #apply(operation: Operation): string | undefined {
    const { nodes } = this;
    if (operation.kind === "sync") return undefined;
    if (operation.kind === "record") return this.#create(RECORD, fileOf(operation.text));
    const { at } = operation;
    const node = nodes.get(at);
    switch (operation.kind) {
      case "write":
        return this.#create(at, fileOf(operation.bytes, operation.owner, operation.mode));
      case "make-folder":
        return node ? undefined : this.#create(at, { kind: "folder", owner: operation.owner });
      case "make-file":
        return node ? undefined : this.#create(at, fileOf(""));
      case "chown":
        return node ? void nodes.set(at, { ...node, owner: operation.owner }) : `${at} is missing`;
      case "move":
        return this.#move(at, operation.to);
      case "link":
        return node?.kind === "file" ? this.#create(operation.to, node) : `${at} is not a regular file`;
      case "remove":
        for (const key of [at, ...this.below(at)]) nodes.delete(key);
        return undefined;
      case "remove-if-empty":
        if (node?.kind === "folder" && this.below(at).length === 0) nodes.delete(at);
        return undefined;
    }
  }

  #create(at: string, node: FakeNode): string | undefined {
    if (this.nodes.get(parentOf(at))?.kind !== "folder") return `${at} has no folder`;
    this.nodes.set(at, node);
    return undefined;
  }

  #move(from: string, to: string): string | undefined {
    if (!this.nodes.has(from)) return `${from} is missing`;
    if (this.nodes.has(to)) return `${to} has appeared`;
    if (this.nodes.get(parentOf(to))?.kind !== "folder") return `${to} has no folder`;
    for (const key of [from, ...this.below(from)]) {
      this.nodes.set(to + key.slice(from.length), this.nodes.get(key) as FakeNode);
      this.nodes.delete(key);
    }
    return undefined;
  }
}

function fileOf(content: string | Uint8Array, owner = "0:0", mode = "0644"): FakeNode {
  return { kind: "file", owner, mode, content };
}

function textOf(content: string | Uint8Array): string {
  return typeof content === "string" ? content : new TextDecoder().decode(content);
}

function parentOf(at: string): string {
  return at.slice(0, at.lastIndexOf("/"));
}

export class FakeCheckoutStorage implements CheckoutStorage {
  readonly volumes = new Map<string, FakeVolume>();
  /** Called before each operation; what it throws comes in the operation's place. */
  before: (operation: Operation) => void | Promise<void> = () => {};
  /** Whether the disk has no room for a file's content. */
  isFull: () => boolean = () => false;
  readonly #holders: (volume: string) => readonly (string | undefined)[];

  /** @param holders Returns the deployment IDs of the containers that have a volume's checkout */
  constructor(holders: (volume: string) => readonly (string | undefined)[] = () => []) {
    this.#holders = holders;
  }

  /** Returns a volume, and creates it if it is missing. */
  volume(name: string): FakeVolume {
    const volume = this.volumes.get(name) ?? new FakeVolume();
    this.volumes.set(name, volume);
    return volume;
  }

  async readRecord(volume: string): Promise<string | undefined> {
    const node = this.volumes.get(volume)?.nodes.get(RECORD);
    return node?.kind === "file" ? textOf(node.content) : undefined;
  }

  async isHeldBy(volume: string, deploymentId: string): Promise<boolean> {
    return this.#holders(volume).includes(deploymentId);
  }

  async survey(name: string, locations: readonly Location[]): Promise<Survey> {
    const volume = this.volume(name);
    const describe = (at: Location, node: FakeNode): Found => {
      const { owner } = node;
      if (node.kind === "file") return { kind: "file", owner, sha256: sha256Hex(node.content) };
      if (node.kind === "link") return { kind: "other", owner, stamp: LINK };
      const files = volume.below(at).filter((key) => volume.nodes.get(key)?.kind !== "folder");
      return { kind: "folder", owner, files: Math.min(files.length, COUNTED_FILES_MAX) };
    };
    const found = new Map(locations.flatMap((at) => {
      const node = volume.nodes.get(at);
      return node === undefined ? [] : [[at, describe(at, node)] as const];
    }));
    const numbers = volume.below("saved").map((key) => Number(key.split("/")[1]));
    return { found, copied: volume.copied.intersection(found), lastNumber: Math.max(0, ...numbers) };
  }

  async isSameFile(volume: string, one: Location, other: Location): Promise<boolean> {
    const { nodes } = this.volume(volume);
    return nodes.has(one) && nodes.get(one) === nodes.get(other);
  }

  async isOnlyLink(volume: string, at: Location): Promise<boolean> {
    const { nodes } = this.volume(volume);
    return [...nodes.values()].filter((node) => node === nodes.get(at)).length === 1;
  }

  /** These images have no folders, so the container's user decides. */
  async imageOwner({ user = "0:0" }: CheckoutRequest): Promise<string> {
    return user.includes(":") ? user : `${user}:0`;
  }

  async execute(volume: string, operations: readonly Operation[]): Promise<void> {
    for (const operation of operations) {
      await this.before(operation);
      if (operation.kind === "write" && this.isFull()) {
        throw new DiskFullError(`Cannot check out ${volume}: no space left on device`);
      }
      this.volume(volume).execute(operation);
    }
  }

  withRoom<T>(work: () => Promise<T>): Promise<T> {
    return work();
  }
}
