/**
 * The journal of a demo's device. The lines of its agent and its updater are real, and come from the files that they
 * write to. Those of the kernel and of apt are made up.
 *
 * @module
 */
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import type { JournalEnd, JournalEntry, JournalQuery, SystemJournal } from "../../updater/host_logs/system_journal.ts";

interface Written {
  readonly log: HostLogName;
  readonly bootId: string;
  readonly atUs: number;
  readonly message: string;
}

export class SimulatedJournal implements SystemJournal {
  private constructor(readonly root: string, readonly bootId: string) {}

  /** Writes the kernel's lines, unless the updater has already run in this boot. */
  static async open(root: string, bootId: string, kernel: string): Promise<SimulatedJournal> {
    const journal = new SimulatedJournal(root, bootId);
    if ((await journal.#written()).some((entry) => entry.bootId === bootId)) return journal;
    await journal.write("kernel", [`Linux version ${kernel}`, "The kernel is simulated in the demo"]);
    return journal;
  }

  async write(log: "kernel" | "system-upgrade", messages: readonly string[]): Promise<void> {
    const entries = messages.map((message) => ({ log, bootId: this.bootId, atUs: 1_000 * Date.now(), message }));
    await Deno.writeTextFile(this.#file, entries.map((entry) => `${JSON.stringify(entry)}\n`).join(""), {
      append: true,
    });
  }

  async read({ boots, count, from, log }: JournalQuery): Promise<JournalEnd | null> {
    const written = await this.#written();
    const previousBoot = written.findLast(({ bootId }) => bootId !== this.bootId)?.bootId;
    if (boots === "previous" && previousBoot === undefined) return null;
    const all = [...written.filter((entry) => entry.log === log), ...await this.#printed(log, written)];
    const entries = all.map((entry, index): JournalEntry => ({ ...entry, cursor: `${entry.atUs}-${index}` }));
    const boot = boots === "previous" ? previousBoot : this.bootId;
    const wanted = entries.filter(({ bootId }) => bootId === boot || boots === "all").reverse();
    const start = from === undefined ? 0 : wanted.findIndex(({ cursor }) => cursor === from);
    return { entries: start < 0 ? [] : wanted.slice(start, start + count) };
  }

  get #file(): string {
    return `${this.root}/simulated-journal.jsonl`;
  }

  async #written(): Promise<Written[]> {
    return (await linesOf([this.#file])).map((line) => JSON.parse(line));
  }

  /** A line belongs to the last boot that began before it. */
  async #printed(log: HostLogName, written: readonly Written[]): Promise<Written[]> {
    const { agentOutput } = managedPaths(this.root);
    const files: Partial<Record<HostLogName, string[]>> = {
      agent: [`${agentOutput}.previous`, agentOutput],
      updater: [`${this.root}/updater.log`],
    };
    let atUs = written[0]?.atUs ?? 0;
    return (await linesOf(files[log] ?? [])).map((message) => {
      atUs = 1_000 * Date.parse(/^\{"time":"([^"]+)"/.exec(message)?.[1] ?? "") || atUs;
      const { bootId } = written.findLast((entry) => entry.atUs <= atUs) ?? written[0] ?? this;
      return { log, bootId, atUs, message };
    });
  }
}

async function linesOf(files: readonly string[]): Promise<string[]> {
  const texts = await Promise.all(files.map((file) => Deno.readTextFile(file).catch(() => "")));
  // What follows the last line feed is still being written.
  return texts.flatMap((text) => text.split("\n").slice(0, -1));
}
