/**
 * An auth callout in the test's process.
 *
 * @module
 */
import { createLogger } from "../../../lib/log.ts";
import { Callout } from "../../../operator/callout/callout.ts";
import { type CalloutConfig, loadCalloutConfig } from "../../../operator/callout/config.ts";
import { waitUntil } from "../../wait_until.ts";

type Plane = { readonly dir: string };

export async function runCallout({ dir }: Plane, changes: Partial<CalloutConfig> = {}) {
  const config = await loadCalloutConfig(`${dir}/callout/callout.json`);
  const lines: string[] = [];
  const log = createLogger({ level: "debug", sink: (line) => lines.push(line) });
  const callout = new Callout({ ...config, bounds: { ...config.bounds, keysGapMs: 20 }, ...changes }, log);
  const ending = new AbortController();
  const running = callout.run(ending.signal);
  const stop = () => (ending.abort(), running);
  const logged = (text: string) => waitUntil(text, () => lines.find((line) => line.includes(text)), 60_000);
  return { counts: callout.counts, scrape: () => callout.scrape(), lines, logged, stop, [Symbol.asyncDispose]: stop };
}

/** Resolves when it answers logins. */
export async function readyCallout(plane: Plane, changes: Partial<CalloutConfig> = {}) {
  const callout = await runCallout(plane, changes);
  await callout.logged("auth callout started");
  return callout;
}
