/**
 * What releases have stored, as `record_release.ts` has recorded it: a folder under `fixtures/` for each.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { BucketName } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { nameOf } from "../../testing/builds/earlier_release.ts";
import { FIXTURES, PREVIOUS_RELEASE } from "./kept_releases.ts";

/** A document with the place where it was. */
export interface StoredEntry {
  readonly bucket: BucketName;
  readonly key: string;
  readonly document: Readonly<Record<string, unknown>>;
  readonly bytes: Uint8Array;
}

/** The journal of the recorded device, as far as tests need to know it. */
export interface RecordedJournal {
  readonly schema: number;
  readonly seq: number;
  readonly body: {
    readonly transaction: {
      readonly attempt: Readonly<Record<string, unknown>> & { readonly attemptId: string };
      readonly previousPath: string;
    };
  };
}

/** What one release has stored. */
export class StoredRelease {
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  path(file: string): string {
    return fileURLToPath(new URL(`${this.name}/${file}`, FIXTURES));
  }

  /** A file as the release has written it. */
  async read(file: string): Promise<Uint8Array> {
    return await Deno.readFile(this.path(file));
  }

  async lines(file: string): Promise<string[]> {
    return (await Deno.readTextFile(this.path(file))).trim().split("\n").map((line) => line.trim());
  }

  /** What its `fleetctl export` has printed. */
  async exported(): Promise<Record<string, unknown>> {
    return JSON.parse(await Deno.readTextFile(this.path("export.json")));
  }

  /** Every document of every bucket, in the order of their writes. */
  async entries(): Promise<StoredEntry[]> {
    const buckets: Readonly<Record<BucketName, Readonly<Record<string, StoredEntry["document"]>>>> = JSON.parse(
      new TextDecoder().decode(await this.read("buckets.json")),
    );
    return (Object.keys(buckets) as BucketName[]).flatMap((bucket) =>
      Object.entries(buckets[bucket]).map(([key, document]) => ({
        bucket,
        key,
        document,
        bytes: new TextEncoder().encode(JSON.stringify(document)),
      }))
    );
  }

  /**
   * Puts all of it into the buckets of a broker.
   *
   * @param rewrite Adapts a document's text to where it is now
   */
  async putInto(bus: Bus, rewrite = (text: string) => text): Promise<void> {
    for (const { bucket, document, key } of await this.entries()) {
      await (await bus.bucket(bucket)).put(key, new TextEncoder().encode(rewrite(JSON.stringify(document))));
    }
  }

  /** The journal, and the prefix of the managed paths in it. */
  async journal(): Promise<{ readonly text: string; readonly root: string }> {
    const text = new TextDecoder().decode(await this.read("journal.json"));
    const { body }: RecordedJournal = JSON.parse(text);
    const { previousPath } = body.transaction;
    return { text, root: previousPath.slice(0, previousPath.indexOf("/usr/lib/harmony-fleet/")) };
  }
}

/** Every release of which there is a record. */
export const STORED_RELEASES: readonly StoredRelease[] = [...Deno.readDirSync(FIXTURES)]
  .filter(({ isDirectory }) => isDirectory)
  .map(({ name }) => new StoredRelease(name)).sort((a, b) => a.name < b.name ? -1 : 1);

/** The fleets with join tokens, secrets and unfinished rollouts that the newer records have in `joined/`. */
export const JOINED_FLEETS: readonly StoredRelease[] = STORED_RELEASES
  .map(({ name }) => new StoredRelease(`${name}/joined`)).filter((fleet) => existsSync(fleet.path("buckets.json")));

/** The previous release's record, the only one that lists the exports and command lines that are promised. */
export const PREVIOUS_RECORDING: StoredRelease = new StoredRelease(nameOf(PREVIOUS_RELEASE));
