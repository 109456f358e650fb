/**
 * What a real API server does too rarely or too slowly for a test, from a scripted one.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { KUBE_RETRY_MAX_MS, KUBE_RETRY_MIN_MS } from "./client.ts";
import { isContinuous, KUBE_RESTORE_JUMP_REVISIONS } from "./deletion_ledger.ts";
import type { ClusterAccess } from "./kubeconfig.ts";
import { KubernetesStore } from "./store.ts";

const STALL_MS = 999_999;

/** Answers each request with the next step. Pauses are recorded and skipped. */
function scripted(
  steps: readonly ((time: { nowMs: number; stalls: boolean }) => Response)[],
  login: Partial<ClusterAccess> = {},
) {
  const requests: string[] = [];
  const pausesMs: number[] = [];
  const time = { nowMs: 0, stalls: false };
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    const query = new URL(url).searchParams;
    const read = query.get("fieldSelector")?.replace("metadata.name=", "get ") ??
      `list ${query.get("continue")}`.trim();
    requests.push(query.has("watch") ? `watch ${query.get("resourceVersion")}` : read);
    time.stalls = false;
    return steps[requests.length - 1]?.(time) ?? Response.error();
  });
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => time.nowMs,
    async sleep(ms, signal) {
      if (ms <= KUBE_RETRY_MAX_MS) pausesMs.push(ms);
      else if (ms !== STALL_MS || !time.stalls) await systemClock.sleep(ms, signal);
    },
  };
  const access = { server: `http://127.0.0.1:${server.addr.port}`, namespace: "fleet", ...login };
  const refusals: string[] = [];
  const onStatusRefused = ({ code }: FleetError) => void refusals.push(code);
  const store = new KubernetesStore(access, { fieldManager: "test", clock, watchStallMs: STALL_MS, onStatusRefused });
  return {
    store,
    refusals,
    requests,
    pausesMs,
    /** Watches until the last step, which must be a list. */
    async events(): Promise<string[]> {
      const kinds = [];
      for await (const { kind } of store.watch("Device", new AbortController().signal)) {
        kinds.push(kind);
        if (requests.length === steps.length) break;
      }
      return kinds;
    },
    async [Symbol.asyncDispose]() {
      store.close();
      await server.shutdown();
    },
  };
}

const page = (resourceVersion: string, next = "") => () =>
  Response.json({ metadata: { resourceVersion, continue: next }, items: [] });
const failure = (status: number, headers = {}) => () => new Response("no JSON", { status, headers });
const event = (type: string, object: object) => new Response(`${JSON.stringify({ type, object })}\n`);

Deno.test("a watch resumes from its bookmark, and lists again after 410, silence or an early end", async () => {
  await using api = scripted([
    page("5"),
    (time) => {
      time.nowMs += 600_000;
      return event("BOOKMARK", { metadata: { resourceVersion: "9" } });
    },
    () => event("ERROR", { code: 410 }),
    page("20", "next"),
    failure(410),
    page("21"),
    (time) => {
      time.stalls = true;
      return new Response(new ReadableStream({ start: (stream) => stream.enqueue(new TextEncoder().encode("{")) }));
    },
    page("3"),
    () => new Response(""),
    page("4"),
  ]);
  assertEquals(
    (await api.events()).join(" "),
    "current restarted restarted current restarted current restarted current",
  );
  assertEquals(api.requests.join(), "list,watch 5,watch 9,list,list next,list,watch 21,list,watch 3,list");
});

const device = (name: string, resourceVersion: string) => ({
  metadata: { name, uid: name, resourceVersion, creationTimestamp: "2026-06-01T00:00:00Z" },
});
const holding = (resourceVersion: string, ...items: object[]) => () =>
  Response.json({ metadata: { resourceVersion }, items });
/** A watch that reports one event, and ends early. */
const cutAfter = (type: string, object: object) => (time: { nowMs: number }) => {
  time.nowMs += 8_000;
  return event(type, object);
};

Deno.test("a watch that was cut resumes only if the server still has what it reported last", async () => {
  const [a, b] = [device("a", "4"), device("b", "7")];
  const [written, deleted] = [cutAfter("ADDED", b), cutAfter("DELETED", device("c", "7"))];
  const expired = () => event("ERROR", { code: 410 });
  for (
    const [expected, ...steps] of [
      ["get b,watch 7", written, holding("9", b), expired],
      ["get a,get c,watch 7", deleted, holding("9", a), holding("9"), expired],
      // etcd is behind, was bumped, or has caught up with another history.
      ["get a", cutAfter("BOOKMARK", device("", "8")), holding("7", a)],
      ["get b", written, holding(`${7 + KUBE_RESTORE_JUMP_REVISIONS}`, b)],
      ["get b", written, holding("9")],
      ["get b", written, holding("9", device("b", "6"))],
      ["get a,get c", deleted, holding("9", a), holding("9", device("c", "3"))],
      ["get b,get b", written, failure(502), failure(502)],
    ] as const
  ) {
    await using api = scripted([holding("5", a, device("c", "3")), ...steps, page("10")]);
    await api.events();
    assertEquals(api.requests.join(), `list,watch 5,${expected},list`);
  }
});

Deno.test("failing watches back off with jitter, although every list succeeds", async () => {
  await using api = scripted([...Array(20).fill([page("1"), failure(403)]).flat(), page("1")]);
  await api.events();
  assert(api.pausesMs.every((ms, failures) => ms <= KUBE_RETRY_MIN_MS * 2 ** failures));
  assert(Math.max(...api.pausesMs) > KUBE_RETRY_MIN_MS && new Set(api.pausesMs.slice(-10)).size > 1);
});

Deno.test("a request waits as long as a busy server asks, and a failed write is not repeated", async () => {
  const wait = { "retry-after": "5" };
  await using api = scripted([
    failure(429, wait),
    failure(503, wait),
    page("1"),
    failure(500),
    failure(404, { "audit-id": "1" }),
  ]);
  assertEquals(await api.store.list("Device"), []);
  assertEquals(api.pausesMs.map((ms) => ms >= 5_000), [true, true]);
  assertEquals(
    (await assertRejects(() => api.store.delete("Device", "d1"), FleetError)).code,
    "E_STORE_UNKNOWN_OUTCOME",
  );
  await assertRejects(() => api.events(), FleetError, "Cannot watch devices: its CRD is not installed");
});

Deno.test("a login that fails says why, without quoting a secret", async () => {
  const plugin = (command: string) => ({
    exec: { apiVersion: "client.authentication.k8s.io/v1" as const, command, args: ["s3cret"], installHint: "get it" },
  });
  const cases = [
    [plugin("no-such-login-plugin"), "is not installed: get it"],
    [plugin("false"), "exited with code 1"],
    [plugin("echo"), "printed no ExecCredential"],
    [{ token: { value: "s3cret\ns3cret" } }, "the token is not one line"],
  ] as const;
  for (const [login, problem] of cases) {
    await using api = scripted([], login);
    const { code, message } = await assertRejects(() => api.store.list("Device"), FleetError, problem);
    assert(code === "E_STORE_AUTH" && !message.includes("s3cret"), message);
  }
});

Deno.test("history is broken by another UID, and by a revision that falls or jumps", () => {
  const before = { uid: "a", version: 10 };
  const rises = [-1, 0, KUBE_RESTORE_JUMP_REVISIONS - 1, KUBE_RESTORE_JUMP_REVISIONS];
  assertEquals(rises.map((rise) => isContinuous(before, { uid: "a", version: 10 + rise })), [false, true, true, false]);
  assert(!isContinuous(before, { ...before, uid: "b" }) && !isContinuous(undefined, before));
});

Deno.test("the store tells of a status that the API server refuses, but not of a conflict", async () => {
  const codes = [409, 400, 403];
  await using server = scripted(codes.map((code) => () => Response.json({ kind: "Status", code }, { status: code })));
  for (const _ of codes) await server.store.replaceStatus("Device", "d1", sampleDeviceStatus(), "1").catch(() => {});
  assertEquals(server.refusals, ["E_STORE_REFUSED", "E_STORE_AUTH"]);
});
