/**
 * Lets each of our HTTP clients read from a server that falls silent in mid-body, collects garbage, and aborts. It prints
 * a client's name once the read has failed and the server has seen the connection close. Needs `--expose-gc`.
 *
 * @module
 */
import { KubeClient } from "../../../fleet/stores/kubernetes/client.ts";
import { transfer } from "../../../lib/fetch/transfer.ts";
import { openFetchRun } from "../../../lib/http/fetch_run.ts";
import { openResponse, requestWhole } from "../../../lib/http/request.ts";
import { askIssuer } from "../../../lib/identity/issuer.ts";
import { assert, assertRejects } from "@std/assert";

const MAX_BYTES = 1_024;
const COLLECTIONS = 5;
const v8 = globalThis as unknown as { gc: () => void };

let closed = Promise.withResolvers<void>();
let answered = Promise.withResolvers<void>();

const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
  const body = new ReadableStream({
    start: (stream) => stream.enqueue(new TextEncoder().encode("{")),
    cancel: () => closed.resolve(),
  });
  return new Response(body, { status: request.url.includes("/refused") ? 403 : 200 });
});
const url = `http://127.0.0.1:${server.addr.port}`;
const kubernetes = new KubeClient({ server: url, namespace: "default" });

// The fault shows only after the headers have arrived, which most clients do not report.
const realFetch = fetch;
globalThis.fetch = (...args) => realFetch(...args).finally(() => answered.resolve());

const CLIENTS: Record<string, (signal: AbortSignal) => Promise<unknown>> = {
  async download(signal) {
    using run = openFetchRun({ shownUrl: url }, {}, signal);
    const send = (_headers: unknown, connection: AbortController) => openResponse(run, { url }, connection);
    await Array.fromAsync(transfer({ run, maxBytes: MAX_BYTES, offsetBytes: 0, isWhole: undefined, send }));
  },
  async registry(signal) {
    using run = openFetchRun({ shownUrl: url }, {}, signal);
    await requestWhole(run, { url }, MAX_BYTES);
  },
  issuer: (signal) => askIssuer({ url, caFile: undefined }, signal),
  "Kubernetes request": (signal) => kubernetes.request({ what: "read", path: "/", signal }),
  "Kubernetes refusal": (signal) => kubernetes.request({ what: "read", path: "/refused", signal }),
  "Kubernetes watch": (signal) => kubernetes.watch("watch", "/", "1", signal).next(),
};

for (const [name, read] of Object.entries(CLIENTS)) {
  closed = Promise.withResolvers();
  answered = Promise.withResolvers();
  const stop = new AbortController();
  const failed = assertRejects(() => read(stop.signal)).then(() => {
    assert(stop.signal.aborted, `${name} failed before the abort`);
  });
  await answered.promise;
  // A weak reference holds its target until the current task ends, and one collection does not always free it.
  for (let round = 0; round < COLLECTIONS; round++) {
    await new Promise((resolve) => setTimeout(resolve));
    v8.gc();
  }
  stop.abort(new Error("stopped"));
  await Promise.all([failed, closed.promise]);
  Deno.stdout.writeSync(new TextEncoder().encode(`${name}\n`));
}
Deno.exit();
