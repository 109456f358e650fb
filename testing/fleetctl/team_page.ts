import type { ClusterAccess } from "../../fleet/stores/kubernetes/kubeconfig.ts";
import { createLogger } from "../../lib/log.ts";
import { type DashboardConfig, serveDashboard } from "../../operator/dashboard.ts";
import { waitUntil } from "../wait_until.ts";

/** Serves a team's dashboard in this process, for tests that need no browser. */
export async function teamPage(config: DashboardConfig, cluster?: ClusterAccess) {
  const lines: string[] = [];
  const stop = new AbortController();
  const log = createLogger({ sink: (line) => lines.push(line) });
  const serving = serveDashboard({ ...config, port: 0 }, cluster, log, stop.signal);
  const port = await waitUntil("the port", () => /port\D+(\d+)/.exec(lines.join())?.[1]);
  async function has(path: string, text: string): Promise<boolean> {
    const response = await fetch(`http://127.0.0.1:${port}${path}`);
    const html = await response.text();
    return response.ok && html.includes(text) && !html.includes("Still reading");
  }
  return {
    /** Waits until the whole fleet has been read and the page has this text. */
    shows: (path: string, text: string) => waitUntil(`"${text}" on ${path}`, () => has(path, text), 60_000, 100),
    async [Symbol.asyncDispose](): Promise<void> {
      stop.abort();
      await serving;
    },
  };
}
