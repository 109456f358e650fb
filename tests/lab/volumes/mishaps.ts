/**
 * Lets mishaps meet the till's exports and imports at chosen moments.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { existsSync, readdirSync, statSync } from "node:fs";
import type { Child } from "../../../testing/child_process.ts";
import type { SlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { askPodman } from "../lab_podman.ts";
import type { StackClient } from "../real_stack/stack_client.ts";
import { type Archive, exitCode, type Till } from "./till.ts";
import { followUntil, letGoOn, type Step } from "./transfer_steps.ts";

/** The folder of the administrator's machine into which disturbed exports write. */
const OUT = "out";
/** An archive is on its way once so much of it has arrived. */
const UNDER_WAY_BYTES = 500_000;

/** A step on the device, or the archive's way through the link. */
export type Moment = Step | "sending";

/** The moment at which a command is held. */
export interface Held {
  readonly command: Child;
  readonly client: StackClient;
  /** Lets the transfer go on. Otherwise it goes on after the mishap. */
  goOn(): Promise<void>;
}

export type Mishap = (held: Held) => Promise<unknown>;

/** How a disturbed command has ended. */
export interface Outcome {
  readonly code: number;
  readonly output: string;
}

export class Mishaps {
  /** @param archive What the imports bring */
  constructor(readonly till: Till, readonly link: SlowLink, readonly archive: Archive) {}

  /** Disturbs an export. The till must keep every sale, and the export must leave a whole archive or no file at all. */
  async duringExport(moment: Moment, mishap: Mishap): Promise<Outcome> {
    const { till, till: { admin, sales } } = this;
    await till.skipWatch();
    await admin.run(`rm -rf ${OUT}; mkdir ${OUT}`);
    const earlier = sales.current;
    const start = () => till.startExport(`${OUT}/till.tgz`);
    let outcome = { code: NaN, output: "" };
    await sales.keptDuring(async (client) => outcome = await this.#disturb(start, moment, mishap, client));
    assertEquals(await admin.run(`ls -A ${OUT}`), outcome.code === 0 ? "till.tgz\n" : "", outcome.output);
    if (outcome.code === 0) assert((await till.readArchive(`${OUT}/till.tgz`)).rows.isSupersetOf(earlier));
    return outcome;
  }

  /**
   * Disturbs an import. The till must then run with the old data or the new. In the second case an undo must bring back
   * every sale.
   */
  async duringImport(moment: Moment, mishap: Mishap): Promise<Outcome & { readonly data: "old" | "new" }> {
    const { archive, till } = this;
    const start = () => till.startImport(archive);
    let outcome = { code: NaN, output: "" };
    const work = async (client: StackClient) => outcome = await this.#disturb(start, moment, mishap, client);
    const { displaced } = await till.sales.keptOrSwappedDuring(archive.rows, work).catch((cause) => {
      throw new Error(`The import failed at ${JSON.stringify(moment)}. ${outcome.output}`, { cause });
    });
    if (displaced === undefined) assertNotEquals(outcome.code, 0, "the import has claimed a success");
    else await till.undo(displaced);
    return { ...outcome, data: displaced === undefined ? "old" : "new" };
  }

  async #disturb(start: () => Child, moment: Moment, mishap: Mishap, client: StackClient): Promise<Outcome> {
    await using running = new AsyncDisposableStack();
    const command = await this.#hold(() => running.use(start()), moment);
    using uplink = new DisposableStack();
    // Without the device's messages, the archive stalls in both directions.
    if (moment === "sending") uplink.use(this.link.pauseUplink());
    const goOn = async () => {
      uplink.dispose();
      await letGoOn(this.till.device);
    };
    await mishap({ command, client, goOn });
    await goOn();
    const code = await exitCode(command);
    await this.#untilIdle();
    return { code, output: command.output };
  }

  async #hold(start: () => Child, moment: Moment): Promise<Child> {
    if (moment === "sending") {
      const before = this.#sentBytes();
      const command = start();
      const isUnderWay = async () => (await command.requireRunning(), this.#sentBytes() > before + UNDER_WAY_BYTES);
      await waitUntil("the archive to be on its way", isUnderWay, 180_000, 10);
      return command;
    }
    let command: Child | undefined;
    const { isHeld, steps } = await followUntil(this.till.device, moment, () => (command = start()).ended);
    assert(command && isHeld, `The transfer had no step ${JSON.stringify(moment)}: ${steps}\n${command?.output}`);
    return command;
  }

  /** The bytes that have reached the device, or an export's file. */
  #sentBytes(): number {
    const folder = `${this.till.admin.directory}/${OUT}`;
    const names = existsSync(folder) ? readdirSync(folder) : [];
    // A listed file can be gone, because fleetctl first creates and removes one to check that it can write here.
    const sizes = names.map((name) => statSync(`${folder}/${name}`, { throwIfNoEntry: false })?.size ?? 0);
    return sizes.reduce((sum, size) => sum + size, this.link.receivedBytes);
  }

  /** A command can end before its transfer does. This waits until the device would accept the next one. */
  async #untilIdle(): Promise<void> {
    const { archive, till: { device, deviceId, fleetctl } } = this;
    let refusal: unknown;
    const isIdle = async () => {
      const containers = await askPodman(device, "GET /libpod/containers/json").catch(() => undefined);
      if (containers?.includes('"fleet-volume-copier"') !== false) return false;
      return await fleetctl("volume", "import", deviceId, "-f", archive.file, "--dry-run")
        .catch((error) => void (refusal = error));
    };
    await waitUntil("the transfer's end", isIdle, 180_000, 500).catch((cause) => {
      throw new Error(`The last dry run: ${refusal}`, { cause });
    });
  }
}
