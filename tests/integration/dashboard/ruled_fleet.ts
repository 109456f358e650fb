/**
 * A team's dashboard on a real control plane, with a region `north` and a device outside it. No operator runs.
 *
 * @module
 */
import { type AccessRule, accessRuleKey } from "../../../contracts/access/access_rule.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { instantAt } from "../../../contracts/core/formats.ts";
import type { DeviceSpec, DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { newApiToken } from "../../../fleet/access_rules/api_tokens.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { createLogger } from "../../../lib/log.ts";
import { type DashboardConfig, loadDashboardConfig, serveDashboard } from "../../../operator/dashboard.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { sampleDeviceStatus, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** An online device of the region, which answers requests. */
export const OWN = "till-1";
/** An online device outside the region. Devices of the region mention it wherever they can. */
export const FOREIGN = "south-till";
/** The value of a container's variable. A failed deployment's error quotes it. */
export const VARIABLE = "plain-value-7";

const golden = async (name: string) =>
  JSON.parse(await Deno.readTextFile(new URL(`../../golden/wire/${name}.json`, import.meta.url)));
const [INFO, FAILED_REPORT] = await Promise.all([golden("device_info"), golden("deployment_status")]);

const ANSWERS: Record<string, object> = {
  logs: {
    nowUs: 1,
    cursorUs: 0,
    // Escaping makes the first line longer than a line may be.
    lines: [{ atUs: Number.MAX_SAFE_INTEGER, text: "\u202e".repeat(700) }, { atUs: 1e15, text: "sale 1" }],
  },
  usage: {
    at: instantAt(0),
    cores: 4,
    loadHundredths: 130,
    containers: [{ deployment: "web", name: "app", cpuMillicores: 970, memoryBytes: 5e7 }],
  },
  restart: { restarted: ["app"], waiting: [] },
};

export type Headers = Record<string, string>;
export type RuledFleet = Awaited<ReturnType<typeof startRuledFleet>>;
export type RuledDashboard = Awaited<ReturnType<RuledFleet["serve"]>>;

export async function startRuledFleet() {
  await using stack = new AsyncDisposableStack();
  const plane = stack.use(await startControlPlane({ deviceIds: [OWN, FOREIGN], helpDesk: true }));
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources), { nowMs: Date.now });
  const put = async (bucket: BucketName, key: string, document: unknown) =>
    void await (await bus.bucket(bucket)).put(key, bytesOf(document));

  const container = { name: "app", image: "registry.example/web:1", env: { SHOP_KEY: VARIABLE } };
  const { spec } = deployment({ name: "web", podmanV0: { containers: [container] } });
  await store.create("FleetDeployment", { name: "web", labels: {}, spec });
  const deploymentId = (await store.get("FleetDeployment", "web"))?.metadata.uid;

  async function setStatus(name: string, changes: Partial<DeviceStatus> = {}): Promise<void> {
    const version = (await store.get("Device", name))?.metadata.resourceVersion ?? "";
    const status = sampleDeviceStatus({ inventory: { hostName: `host-${name}` }, ...changes });
    await store.replaceStatus("Device", name, status, version);
  }
  async function addDevice(name: string, region: string, report: object, more: Partial<DeviceSpec> = {}) {
    const annotations = { note: `replaces ${FOREIGN}` };
    const labels = { region, site: `${region}-shop` };
    await store.create("Device", { name, labels, annotations, spec: { groups: ["edge"], ...more } });
    await setStatus(name);
    await put(BUCKETS.deviceInfo, name, { ...INFO, deviceId: name, logs: true, restart: true, usage: true });
    await put(BUCKETS.deploymentStatus, `${name}.${deploymentId}`, { ...report, deviceId: name, deploymentId });
    // A heartbeat with a long interval stays fresh for as long as a test runs.
    if (name !== "till-3") await put(BUCKETS.deviceHeartbeat, name, sampleHeartbeat(name, { intervalMs: 900_000 }));
  }
  const containers = [{ name: "app", state: "running", image: container.image, startedAt: FAILED_REPORT.since }];
  const running = { ...FAILED_REPORT, phase: "ready", reason: undefined, error: undefined, containers };
  await addDevice(OWN, "north", running);
  await addDevice("till-2", "north", { ...FAILED_REPORT, error: `app: bad value ${VARIABLE}` });
  // Its status says that it is online, but it has no heartbeat.
  await addDevice("till-3", "north", running);
  await addDevice("till-4", "north", running, { retired: { at: instantAt(0), reason: FOREIGN, replacedBy: FOREIGN } });
  await addDevice(FOREIGN, "south", running);
  const lastTransitionTime = instantAt(0);
  await setStatus("till-2", {
    blocked: "\u202e".repeat(1_024),
    conditions: [{ type: "UniqueId", status: "False", reason: "SharedId", message: FOREIGN, lastTransitionTime }],
  });

  /** The subjects of the requests that the devices have got. They answer once `mayAnswer` resolves. */
  const devices = { asked: [] as string[], mayAnswer: Promise.resolve() };
  for (const name of [OWN, FOREIGN]) {
    const { core } = await plane.connectDevice(name);
    core.connection.subscribe(`fleet.deliver.${name}.>`, {
      callback(_error, message) {
        devices.asked.push(message.subject);
        const answer = { schema: 1, ...ANSWERS[message.subject.split(".")[3] ?? ""] };
        void devices.mayAnswer.then(() => message.respond(JSON.stringify(answer)));
      },
    });
    await core.flush(30_000);
  }

  const config = await loadDashboardConfig(`${plane.dir}/dashboard/dashboard.json`);
  const secret = (await Deno.readTextFile(`${plane.dir}/dashboard/proxy-secret`)).trim();
  /** The headers with which the login proxy forwards a person's request. */
  const named = (name: string): Headers => (
    { "x-fleet-proxy-secret": secret, "x-forwarded-user": name, "sec-fetch-site": "same-origin" }
  );
  let rules = 0;

  /** Stores a rule, by default a help desk's for the region, and returns the headers of its holder. */
  async function allow(holder: AccessRule["holder"], changes: Partial<AccessRule> = {}, validMs = 86_400_000) {
    const { name = `${holder}-${++rules}` } = changes;
    const [token, now] = [newApiToken(name), instantAt(Date.now())];
    const stored = { sha256: sha256Hex(token), createdAt: now, expiresAt: instantAt(Date.now() + validMs) };
    const rule: AccessRule = {
      schema: 1,
      name,
      holder,
      role: "help-desk",
      selectors: changes.allDevices ? [] : [{ region: "north" }],
      state: "active",
      tokens: holder === "program" ? [stored] : [],
      changedAt: now,
      author: { command: "test" },
      ...changes,
    };
    await put(BUCKETS.accessRules, accessRuleKey(name), rule);
    return holder === "program" ? { authorization: `Bearer ${token}` } : named(name);
  }

  /** Starts a dashboard in this process, and waits until it has read the fleet. */
  async function serve(settings: { [K in keyof DashboardConfig]?: DashboardConfig[K] | undefined } = {}) {
    const lines: string[] = [];
    const stop = new AbortController();
    const log = createLogger({ sink: (line) => lines.push(line) });
    const serving = serveDashboard({ ...config, ...settings, port: 0 } as DashboardConfig, undefined, log, stop.signal);
    const port = Number(await waitUntil("the port", () => /port\D+(\d+)/.exec(lines.join())?.[1]));
    const url = `http://127.0.0.1:${port}`;
    async function ask(path: string, headers: Headers = {}, method = "GET", body?: string) {
      const response = await fetch(url + path, { method, headers, body: body ?? null, redirect: "manual" });
      const text = await response.text();
      const isJson = response.headers.get("content-type") === "application/json";
      return { status: response.status, headers: response.headers, text, json: isJson ? JSON.parse(text) : undefined };
    }
    const stranger = { authorization: `Bearer ${newApiToken("nobody")}` };
    await waitUntil("the fleet", async () => {
      const { text } = await ask("/api/v1/devices", stranger);
      return !text.includes("no contact") && !text.includes("still reading");
    });
    return { url, port, ask, lines, [Symbol.asyncDispose]: () => (stop.abort(), serving) };
  }

  const owned = stack.move();
  return {
    ...{ plane, bus, store, devices, put, setStatus, named, allow, serve },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
