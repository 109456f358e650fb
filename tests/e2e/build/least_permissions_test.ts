/**
 * Each program is granted what it uses and nothing else: without any one of its grants, a short run of it breaks. A grant
 * is a flag, or one name in a flag's list.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { LABELS } from "../../../agent/workloads/container_labels.ts";
import { type ProgramName, PROGRAMS } from "../../../build/programs.ts";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { REBOOT_V1 } from "../../../contracts/updater/reboot.ts";
import { requestUsage } from "../../../fleet/requests/device_usage.ts";
import { newCalloutSeed } from "../../../lib/bus/admin/callout_keys.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { serveEngine } from "../../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument, IMAGE } from "../../../testing/samples/workload_samples.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { FleetctlOnNats } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { forwardingProxy } from "../../../testing/servers/https/forwarding_proxy.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { startChild } from "../../../testing/child_process.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";

/** The kinds of permission that the runtime knows, which `--allow-all` grants together. */
const KINDS = ["read", "write", "run", "net", "env", "sys", "ffi", "import"] as const;

/** Says what does not work; null when everything does. */
type Run = (permissions: readonly string[]) => Promise<string | null>;

/** The flags without one grant, for each grant. */
function lessOne(permissions: readonly string[]): Map<string, string[]> {
  const less = new Map<string, string[]>();
  permissions.forEach((flag, index) => {
    const [kind = "", list] = flag.split("=");
    const names = list === undefined ? [] : list.split(",");
    const others = permissions.toSpliced(index, 1);
    if (names.length < 2) less.set(flag, others);
    else {
      names.forEach((name, at) => less.set(`${kind}=${name}`, [...others, `${kind}=${names.toSpliced(at, 1).join()}`]));
    }
  });
  return less;
}

/** A run, and the grants for which it is tried first. Each try starts a program. */
type Candidate = readonly [run: Run, likelyNeeds?: RegExp];

async function assertLeast(program: ProgramName, candidates: readonly Candidate[]): Promise<void> {
  const { permissions } = PROGRAMS[program];
  for (const [run] of candidates) assertEquals(await run(permissions), null, "with all grants");
  const breaks = async (grant: string, less: readonly string[]) => {
    const likely = candidates.filter(([, likelyNeeds]) => likelyNeeds?.test(grant));
    for (const [run] of new Set([...likely, ...candidates])) if (await run(less) !== null) return true;
    return false;
  };
  const spare: string[] = [];
  for (const [grant, less] of lessOne(permissions)) if (!await breaks(grant, less)) spare.push(grant);
  assertEquals(spare, [], "grants without which everything works");
}

Deno.test("lessOne() leaves out a flag, or one name of a list", () => {
  assertEquals([...lessOne(["--allow-read", "--allow-env=A,B", "--allow-sys=uid"])], [
    ["--allow-read", ["--allow-env=A,B", "--allow-sys=uid"]],
    ["--allow-env=A", ["--allow-read", "--allow-sys=uid", "--allow-env=B"]],
    ["--allow-env=B", ["--allow-read", "--allow-sys=uid", "--allow-env=A"]],
    ["--allow-sys=uid", ["--allow-read", "--allow-env=A,B"]],
  ]);
});

/** Starts an agent and says why it does not report; null when it does. */
async function reports(fixture: ProcessDevice, bootId: string): Promise<string | null> {
  const agent = fixture.start();
  try {
    await agent.untilReady();
    const beat = await waitUntil("a heartbeat", async () => {
      const last = await fixture.beat();
      return last?.bootId === bootId ? last : null;
    });
    if ((await fixture.info())?.os.kernel !== Deno.osRelease()) return "no kernel";
    return Object.keys(beat.vitals?.freeBytes ?? {}).length > 0 ? null : "no free bytes";
  } catch (error) {
    return errorText(error);
  } finally {
    await agent.stop();
  }
}

/** Starts an agent and says why it does not tell its usage; null when it does. */
async function tellsUsage(fixture: ProcessDevice): Promise<string | null> {
  const agent = fixture.start();
  try {
    await agent.untilReady();
    await requestUsage(fixture.operator.core, DEVICE_ID, 5_000);
    return null;
  } catch (error) {
    return errorText(error);
  } finally {
    await agent.stop();
  }
}

/** Starts an agent and says why it does not look for its user's Podman; null when it does. */
async function looksForPodman(fixture: ProcessDevice): Promise<string | null> {
  const agent = fixture.start();
  const looked = () => agent.ready || agent.output.includes('"step":"podman"');
  await waitUntil("the step", () => agent.code !== undefined || looked(), 60_000);
  await agent.stop();
  return looked() ? null : agent.output;
}

/** Starts an agent and says why it does not pull, run and check a container; null when it does. */
async function pullsImage(fixture: ProcessDevice): Promise<string | null> {
  await Deno.remove(`${fixture.root}/var/lib/harmony-fleet/agent/workloads.json`).catch(() => {});
  const engine = new FakeEngine();
  engine.registry.set(IMAGE, "image");
  // The agent checks the process of every running container that Podman lists.
  engine.add({ name: "other", labels: { [LABELS.deploymentId]: "other" } });
  const socket = `${fixture.root}/${crypto.randomUUID().slice(0, 8)}.sock`;
  await using _podman = serveEngine(engine, socket);
  await fixture.configure({ podman: { enabled: true, socket } });
  const volumes = [{ type: "bind" as const, source: "/usr/share", target: "/share" }];
  const entries = [entryDocument(1, [containerOf("app", { volumes })]), entryDocument(2, [containerOf("app")])];
  const writer = new DesiredStateWriter(fixture.operator);
  // The second agent checks the first container's mounts before it starts another.
  for (const count of [1, 2]) {
    await writer.write(entries.slice(0, count));
    const agent = fixture.start();
    const changed = new RegExp(`container changed.*"web-${count}"|cannot change the container`);
    await waitUntil("the container", () => agent.code !== undefined || changed.test(agent.output), 60_000);
    await agent.stop();
    if (/cannot (change the|check a) container/.test(agent.output) || engine.all.length <= count) return agent.output;
  }
  return null;
}

/** Starts an agent and says why it does not answer a reboot task for an earlier boot; null when it does. */
async function answersReboot(fixture: ProcessDevice): Promise<string | null> {
  const runId = crypto.randomUUID();
  const key = systemUpgradeKey(DEVICE_ID, runId);
  const at = new Date().toISOString();
  const ids = { attemptId: runId, runId, deviceId: DEVICE_ID, bootId: "earlier" };
  const attempt = { schema: 1, ...ids, operation: REBOOT_V1, createdAt: at, expiresAt: at };
  await fixture.put(BUCKETS.systemUpgradeIntent, key, attempt);
  const agent = fixture.start();
  const answered = () => agent.output.includes("reboot status published");
  await waitUntil("the answer", () => agent.code !== undefined || answered(), 60_000);
  await agent.stop();
  await (await fixture.operator.bucket(BUCKETS.systemUpgradeIntent)).delete(key);
  return answered() ? null : agent.output;
}

/** Starts an agent on a server that has no buckets, which only one who trusts it sees; null when it does. */
async function trustsSystem(fixture: ProcessDevice): Promise<string | null> {
  const agent = fixture.start();
  await agent.end();
  return agent.output.includes("there is no such bucket") ? null : agent.output;
}

/** A token issuer, and the variables that lead to it through a proxy. */
async function proxiedIssuer(directory: string) {
  const stack = new AsyncDisposableStack();
  const authority = await createTestAuthority();
  const caFile = `${directory}/issuer-ca.pem`;
  await Deno.writeTextFile(caFile, authority.caCert);
  const issuer = stack.use(new TestIssuer({ tls: await authority.issue() }));
  const proxy = stack.use(forwardingProxy());
  const env = { https_proxy: `http://127.0.0.1:${proxy.port}`, no_proxy: "", NO_PROXY: "" };
  return { issuer, proxy, caFile, env, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

/** Starts an agent and says why it gets no access token; null when it does. */
async function getsToken(fixture: ProcessDevice): Promise<string | null> {
  const agent = fixture.start();
  const ended = () => agent.code !== undefined || /(got an|cannot renew the) access token/.test(agent.output);
  await waitUntil("the token request", ended, 60_000);
  await agent.stop();
  return agent.output.includes("got an access token") ? null : agent.output;
}

Deno.test("fleet-agent needs each of its permissions to become ready and report", () =>
  ProcessDevice.use(async (fixture) => {
    await using tls = await startTlsNatsServer();
    await using remote = await proxiedIssuer(fixture.root);
    const identity = { ...await remote.issuer.enroll("a", `${fixture.root}/key.json`), caFile: remote.caFile };
    const runWith = (
      settings: Parameters<ProcessDevice["configure"]>[0],
      check: (fixture: ProcessDevice, bootId: string) => Promise<string | null>,
    ): Run =>
    async (permissions) => {
      const bootId = crypto.randomUUID();
      fixture.permissions = permissions;
      fixture.environment = { FLEET_AGENT_BOOT_ID: bootId, SSL_CERT_FILE: tls.caFile, ...remote.env };
      await fixture.configure(settings);
      return await check(fixture, bootId);
    };
    const bounds = { natsRetryWindowMs: 2_000 };
    await assertLeast("fleet-agent", [
      [runWith({ identity, nats: { user: undefined, passwordFile: undefined } }, getsToken)],
      [runWith({ bounds }, reports), /statfs|uname/],
      [runWith({ nats: { servers: [tls.url] }, bounds }, trustsSystem)],
      [runWith({ podman: { enabled: true } }, looksForPodman), /uid|HOME/],
      [runWith({}, answersReboot), /osUptime/],
      [runWith({}, tellsUsage), /loadavg/],
      [runWith({}, pullsImage), /sync|systemctl|findmnt|getPriority/],
    ]);
    assert(remote.proxy.asked.length > 0);
  }));

const PLUGIN_RAN = "the exec plugin false exited";

/** Writes `.kube/config` into a folder. Its exec plugin fails, so no request is ever made. */
async function writeKubeconfig(home: string): Promise<string> {
  await Deno.mkdir(`${home}/.kube`);
  await Deno.writeTextFile(
    `${home}/.kube/config`,
    `current-context: a
contexts: [{name: a, context: {cluster: a, user: a}}]
clusters: [{name: a, cluster: {server: "https://cluster.invalid"}}]
users: [{name: a, user: {exec: {apiVersion: client.authentication.k8s.io/v1, command: "false"}}}]`,
  );
  return `${home}/.kube/config`;
}

Deno.test("fleet-operator needs each of its permissions to read the fleet and save keys", async () => {
  await using tls = await startTlsNatsServer({ jetStream: true });
  // An operator stands by on a server that an operator with another store has claimed.
  await using stack = new AsyncDisposableStack();
  const besideCluster = stack.adopt(await startNatsServer(), (server) => server.stop());
  const path = `${tls.directory}/operator.json`;
  const kubeconfig = await writeKubeconfig(tls.directory);
  await using remote = await proxiedIssuer(tls.directory);
  const commandLine = await fromBundle("fleet-operator");
  const run = async (permissions: readonly string[], settings: object, ...command: string[]) => {
    await Deno.writeTextFile(path, JSON.stringify({ nats: { servers: [tls.url] }, ...settings }));
    await using operator = startChild({
      command: commandLine([...command, "--config", path], permissions),
      env: { SSL_CERT_FILE: tls.caFile, KUBERNETES_SERVICE_HOST: "", ...remote.env },
    });
    // Each is the end of what there is to see.
    const hasSaidAll = () => /caches are synced|cannot connect|cannot watch|the issuer's keys/.test(operator.stderr);
    await waitUntil("the operator's last word", () => operator.hasEnded || hasSaidAll(), 60_000).catch(() =>
      operator.kill("SIGKILL")
    );
    await operator.stop(60_000);
    assert((await operator.ended).signal !== "SIGKILL", `the operator hung after: ${operator.stderr}`);
    return operator.stderr;
  };
  const logs = async (wanted: string, permissions: readonly string[], kubernetes?: object) => {
    const cluster = kubernetes && { kubernetes, nats: { servers: [besideCluster.url] } };
    const said = await run(permissions, { fleetSize: 10, ...cluster });
    return said.includes(wanted) ? null : said;
  };
  const seeds = { signingKeyFile: `${tls.directory}/signing`, encryptionKeyFile: `${tls.directory}/encryption` };
  await Deno.writeTextFile(seeds.signingKeyFile, newCalloutSeed("signing"), { mode: 0o600 });
  await Deno.writeTextFile(seeds.encryptionKeyFile, newCalloutSeed("encryption"), { mode: 0o600 });
  const savesKeys = async (permissions: readonly string[]) => {
    const jwksFile = `${tls.directory}/${crypto.randomUUID()}`;
    const tokens = { ...remote.issuer.tokenSettings, caFile: remote.caFile, jwksFile };
    const said = await run(permissions, { ...seeds, tokens }, "auth-callout");
    return await Deno.stat(jwksFile).then(() => null, () => said);
  };
  await assertLeast("fleet-operator", [
    [savesKeys],
    [(permissions) => logs("outside a cluster", permissions, { serviceAccountDirectory: tls.directory }), /KUBERNETES/],
    [(permissions) => logs(PLUGIN_RAN, permissions, { kubeconfig }), /run|LOG_/],
    [(permissions) => logs("caches are synced", permissions)],
  ]);
  assert(remote.proxy.asked.length > 0);
});

Deno.test("fleetctl needs each of its permissions to get, apply, help and fetch", async () => {
  const world = await FleetctlOnNats.open();
  await using tls = await startTlsNatsServer();
  const authority = await createTestAuthority();
  const host = startArtifactHost({ certificate: await authority.issue(), urlHost: "localhost" });
  const url = host.answer("/agent", { kind: "file", bytes: new TextEncoder().encode("#!/bin/sh\n") });
  const proxied = {
    FLEETCTL_REGISTRY_CA_FILE: await world.file("ca.pem", authority.caCert),
    // Nobody is there, so that it must see the exception too.
    HTTPS_PROXY: "http://127.0.0.1:1",
    NO_PROXY: `localhost:${host.port}`,
  };
  try {
    await (await world.store()).create("Device", { name: "d1", labels: {}, spec: { groups: [] } });
    const file = await world.file(
      "device.yaml",
      "apiVersion: fleet.nationtech.io/v1alpha1\nkind: Device\nmetadata: {name: d1}\nspec: {groups: [edge]}\n",
    );
    await writeKubeconfig(world.directory);
    const prints = (args: () => string[]): Run => async (permissions) => {
      const { code, out, err } = await world.run(args(), { permissions, env: proxied });
      return code !== 0 || out === "" ? `${args().join(" ")}: ${code}: ${err}` : null;
    };
    const complains = (text: string, args: string[], env: Record<string, string>): Run => async (permissions) => {
      const { err } = await world.run(args, { permissions, env });
      return err.includes(text) ? null : err;
    };
    const newFolder = () => `${tls.directory}/${crypto.randomUUID()}`;
    const keys = newFolder();
    await world.command(["nats", "init", "--host", "localhost", "--dir", keys, "--data-dir", world.directory]);
    const inHome = { HOME: world.directory, KUBECONFIG: "" };
    const trusting = { SSL_CERT_FILE: tls.caFile };
    const pushDeltas = ["image", "push-deltas", `localhost:${host.port}/app:2`, "--from", "1"];
    await assertLeast("fleetctl", [
      [prints(() => ["get", "devices"])],
      [prints(() => ["apply", "--dry-run", "-f", file])],
      [prints(() => ["--help"])],
      [prints(() => ["artifact", "inspect", url]), /SSL_|TERM|proxy/i],
      [prints(() => ["nats", "init", "--host", "localhost", "--dir", newFolder()]), /write/],
      [prints(() => ["nats", "backup", newFolder(), "--keep", "1", "--dir", keys]), /statfs/],
      [complains("does not have that image", pushDeltas, proxied), /TMPDIR/],
      [complains(PLUGIN_RAN, ["-n", "fleet", "get", "devices"], inHome), /run|KUBECONFIG|HOME|USER|LOG_/],
      // Connected: what is missing there is the fleet.
      [complains("fleet-operator creates the buckets", ["--server", tls.url, "get", "devices"], trusting)],
    ]);
  } finally {
    await host.close();
    await world.close();
  }
});

Deno.test("the updater needs all permissions, since the runtime requires them for /proc", async () => {
  assertEquals(PROGRAMS["fleet-updater"].permissions, ["--allow-all"]);
  const module = new URL("../../../updater/services/processes.ts", import.meta.url);
  const code = `import { processInfo } from "${module}"; if (processInfo(Deno.pid) === null) Deno.exit(1);`;
  const finds = async (kinds: readonly string[]) => {
    const path = await Deno.makeTempFile({ suffix: ".ts" });
    try {
      await Deno.writeTextFile(path, code);
      const { success } = await new Deno.Command(Deno.execPath(), {
        args: ["run", "--quiet", "--no-prompt", "--no-check", ...kinds.map((kind) => `--allow-${kind}`), path],
        stdin: "null",
      }).output();
      return success;
    } finally {
      await Deno.remove(path);
    }
  };
  assert(await finds(KINDS));
  for (const kind of KINDS) assert(!await finds(KINDS.filter((other) => other !== kind)), kind);
});
