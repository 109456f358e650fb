/**
 * Any number of compiled agents for the price of one build: each is a copy of it with another version number.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { encodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import type { LabFleet } from "../lab_fleet.ts";

/** All versions have the same length, so nothing moves in the file. */
const FIRST_MAJOR = 100_000;
const FIRST_VERSION = `${FIRST_MAJOR}.0.0`;

export class AgentSeries {
  readonly #lab: LabFleet;
  readonly #bytes: Buffer;
  /** Where the version stands in the file. */
  readonly #offsets: number[] = [];
  #major = FIRST_MAJOR;

  private constructor(lab: LabFleet, bytes: Buffer) {
    this.#lab = lab;
    this.#bytes = bytes;
    for (let at = bytes.indexOf(FIRST_VERSION); at >= 0; at = bytes.indexOf(FIRST_VERSION, at + 1)) {
      this.#offsets.push(at);
    }
  }

  static async build(lab: LabFleet): Promise<AgentSeries> {
    const { url } = await lab.publish({ version: FIRST_VERSION, form: "compiled" });
    return new AgentSeries(lab, Buffer.from(await lab.download(url)));
  }

  /** Publishes the next agent. The earlier ones can no longer be downloaded, because they share its memory. */
  async next(): Promise<{ version: string; url: string; sha256: string; sizeBytes: number }> {
    const bytes = this.#bytes;
    const version = `${++this.#major}.0.0`;
    for (const at of this.#offsets) bytes.write(version, at);
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    const { host } = this.#lab.fleet;
    const path = `/fleet-agent-${version}`;
    host.answer(`${path}.blocks`, { kind: "file", bytes: await encodeBlockIndex([bytes], sha256) });
    return { version, url: host.answer(path, { kind: "file", bytes, etag: '"1"' }), sha256, sizeBytes: bytes.length };
  }
}
