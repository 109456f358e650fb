/**
 * The power of a device whose guard reboots it: switching it on again, and cutting it after a durable step.
 *
 * @module
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Device } from "../device.ts";

const HELD = "/run/lab-held";

/** Repeats an action until it is disposed of. */
export function repeating(pauseMs: number, action: () => Promise<void>): AsyncDisposable {
  let isClosed = false;
  const running = (async () => {
    while (!isClosed) {
      await action();
      await pause(pauseMs);
    }
  })();
  return { [Symbol.asyncDispose]: () => (isClosed = true, running) };
}

/** Switches a device on whenever it is off, until it is disposed of. */
export function keepOn(device: Device): AsyncDisposable {
  return repeating(200, async () => {
    // A boot that the guard ends early counts as failed.
    if (!device.isOn) await device.boot().catch(() => {});
  });
}

/** Debian 12's package has the program in /bin. */
function divert(verb: "add" | "remove"): string {
  return `for path in /bin/sync /usr/bin/sync; do dpkg-divert --no-rename --divert $path.real --${verb} $path; done`;
}

/**
 * Replaces the device's `sync` with one after which the power can be cut, until it is disposed of.
 *
 * @param printStep A script that gets the arguments of each `sync`, and names the step that is now on disk, if any
 * @param isDue Whether to cut the power after that step. The caller of `sync` waits for this decision
 */
export async function cutAfterSyncs(
  device: Device,
  printStep: string,
  isDue: (step: string) => boolean,
): Promise<AsyncDisposable> {
  const holdingSync = `#!/bin/sh
/usr/bin/sync.real "$@" || exit
step=$(exec 2>/dev/null; ${printStep})
[ -n "$step" ] || exit 0
printf %s "$step" >${HELD}.$$ && mv ${HELD}.$$ ${HELD}
while [ -e ${HELD} ]; do sleep 0.05; done
`;
  await device.write("/usr/bin/sync.holding", holdingSync, "0755");
  // With the diversion, dpkg --verify checks the real program.
  await device.sh(`cd /usr/bin; cp sync sync.real; mv sync.holding sync; ${divert("add")}; sync.real -f .`);
  const stack = new AsyncDisposableStack();
  stack.use(repeating(50, async () => {
    const path = device.hostPath(HELD);
    const step = await Deno.readTextFile(path).catch(() => undefined);
    if (step === undefined) return;
    if (isDue(step)) await device.cut();
    else await Deno.remove(path).catch(() => {});
  }));
  stack.defer(async () =>
    void await device.exec(["sh", "-c", `mv /usr/bin/sync.real /usr/bin/sync; ${divert("remove")}`])
  );
  return stack;
}
