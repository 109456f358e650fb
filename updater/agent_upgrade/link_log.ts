/**
 * Logs when the agent symlink begins to block upgrades, and when it no longer does.
 *
 * @module
 */
import type { UpdaterRecord } from "../../contracts/updater/journal.ts";
import type { Logger } from "../../lib/log.ts";
import type { SelectedBinary } from "./binaries.ts";

export class LinkLog {
  readonly #log: Logger;
  #hasSeenAgent = false;
  #hasBlocked = false;

  constructor(log: Logger) {
    this.#log = log;
  }

  logSelection(selection: SelectedBinary, { history, transaction }: UpdaterRecord): void {
    if (selection.problem === undefined) {
      this.#hasSeenAgent = true;
      if (this.#hasBlocked) this.#log.state("link", "the link no longer blocks upgrades");
      return;
    }
    this.#hasBlocked = true;
    // `install.sh` starts the updater before it makes the symlink, so a new device has none for a moment.
    const isNewDevice = selection.isMissing && !this.#hasSeenAgent && !transaction && history.length === 0;
    if (isNewDevice) this.#log.state("link", "upgrades wait until install.sh has linked an agent");
    else {this.#log.state(
        "link",
        "upgrades are blocked until root fixes the link",
        { error: selection.problem },
        "error",
      );}
  }
}
