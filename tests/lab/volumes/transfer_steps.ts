/**
 * Holds a volume transfer at one of its steps. The transfer's container runs the device's own `sync`, `mv` and `tar`,
 * so wrappers of these programs can announce each step, and the product needs no switch.
 *
 * The container has `/usr` read-only, but can still write to a FIFO there.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";

const FOLDER = "/usr/lib/lab-steps";
const WATCHING = "/run/lab-watching";

/**
 * Waits for the watcher's answer, if it runs in the transfer's container, which alone has `/exchange`. Without a watcher,
 * as after a power cut, `dd` cannot open the FIFO.
 */
const ANNOUNCE = `[ -d /exchange ] || exit 0
exec 3<>${FOLDER}/answers
echo "$*" | dd of=${FOLDER}/steps oflag=nonblock 2>/dev/null || exit 0
read -r answer <&3`;

const WRAPPERS = {
  sync: `${FOLDER}/announce before sync; /usr/bin/sync.real "$@" && ${FOLDER}/announce after sync`,
  mv: `/usr/bin/mv.real "$@" && ${FOLDER}/announce after mv "$@"`,
  // A checkpoint comes after 10 MB, which is a quarter of an empty database.
  tar: `exec /usr/bin/tar.real --checkpoint=1000 --checkpoint-action=exec='${FOLDER}/announce within tar' "$@"`,
};

/** Prints each step. It ends at the Nth step that matches a pattern, and leaves that step without an answer. */
const WATCH = `pattern=$1; left=$2
exec 3<>${FOLDER}/steps
: >${WATCHING}
while read -r step <&3 && [ "$step" != end ]; do
  echo "$step"
  case $step in $pattern) left=$((left - 1)); [ $left != 0 ] || exit 0 ;; esac
  echo 1<>${FOLDER}/answers
done
exit 1`;

/** A step of a transfer. */
export interface Step {
  /** A shell pattern for `before sync`, `after sync`, `after mv ARGUMENTS` or `within tar`. */
  readonly pattern: string;
  /** Which of the matching steps it is, counted from 1. */
  readonly nth: number;
}

export async function wrapPrograms(device: Device): Promise<void> {
  await device.sh(`mkdir ${FOLDER}; mkfifo -m 666 ${FOLDER}/steps ${FOLDER}/answers`);
  await device.write(`${FOLDER}/announce`, `#!/usr/bin/sh\n${ANNOUNCE}\n`, "0755");
  for (const [name, script] of Object.entries(WRAPPERS)) {
    await device.write(`${FOLDER}/${name}`, `#!/usr/bin/sh\n${script}\n`, "0755");
    await device.sh(`cd /usr/bin; cp ${name} ${name}.real; mv ${FOLDER}/${name} ${name}; sync -f .`);
  }
}

/**
 * Starts a transfer, and follows it until it is held at a step or has ended.
 *
 * @param transfer Runs the transfer to its end
 * @returns the steps that it has reached, and whether it waits at the last of them for {@link letGoOn}
 */
export async function followUntil(
  device: Device,
  { nth, pattern }: Step,
  transfer: () => Promise<unknown>,
): Promise<{ steps: string[]; isHeld: boolean }> {
  await device.sh(`rm -f ${WATCHING}`);
  const watcher = device.exec(["sh", "-c", WATCH, "sh", pattern, `${nth}`]);
  await waitUntil("the watcher of steps", () => existsSync(device.hostPath(WATCHING)));
  await Promise.race([watcher, transfer()]);
  await device.sh(`echo end 1<>${FOLDER}/steps`);
  const { code, stdout } = await watcher;
  return { steps: stdout.trimEnd().split("\n"), isHeld: code === 0 };
}

export async function letGoOn(device: Device): Promise<void> {
  await device.sh(`echo 1<>${FOLDER}/answers`);
}
