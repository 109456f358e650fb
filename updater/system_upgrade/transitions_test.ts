import { assert, assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import {
  FIRST_BOOT,
  LEDGER_START_MS,
  NEXT_BOOT,
  SAMPLE_LEDGERS,
  SIMULATED,
} from "../../testing/samples/ledger_samples.ts";
import { type BootFacts, recoverRun, upgradeTransition } from "./transitions.ts";

const atMs = LEDGER_START_MS + 60_000;

function ledgerIn(state: string) {
  const ledger = SAMPLE_LEDGERS[state];
  assert(ledger !== undefined, state);
  return ledger;
}

/** What an updater that starts in this boot makes of a run: its phase, why it ended, and the next effect. */
function recovered(state: string, boot: BootFacts) {
  const { effect, record } = recoverRun(ledgerIn(state), boot, atMs);
  return [record.run?.phase, record.entries.at(-1)?.reason, effect?.kind];
}

/** Whether apt may remove packages in the real upgrade, after a simulation that removed these. */
function mayRemoveAfter(names: string[]): boolean {
  const removed = { count: names.length, names };
  const downloading = upgradeTransition(ledgerIn("simulating"), { ...SIMULATED, removed, atMs });
  const { effect } = upgradeTransition(downloading.record, { kind: "PackagesDownloaded", atMs });
  assert(effect?.kind === "UpgradePackages");
  return effect.mayRemove;
}

pure("an upgrade may remove packages only if its simulation did", () => {
  assertEquals(mayRemoveAfter([]), false);
  assertEquals(mayRemoveAfter(["lab-old"]), true);
});

pure("a run succeeds in the boot after its own reboot, and the old kernels may then go", () => {
  assertEquals(recovered("rebooting", NEXT_BOOT), ["succeeded", "Upgraded", "RemoveOldKernels"]);
});

pure("a run fails, and keeps the old kernels, if the device went down before the run rebooted it", () => {
  for (const state of ["checking", "refreshing", "simulating", "downloading", "upgrading", "upgrading (auditing)"]) {
    assertEquals(recovered(state, NEXT_BOOT), ["failed", "Interrupted", undefined], state);
  }
});

pure("a run resumes its step if only the updater has restarted", () => {
  assertEquals(recovered("upgrading", FIRST_BOOT), ["upgrading", undefined, "UpgradePackages"]);
  assertEquals(recovered("rebooting", FIRST_BOOT), ["rebooting", undefined, "Reboot"]);
});
