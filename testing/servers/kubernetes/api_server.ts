/**
 * A real Kubernetes API server with its etcd on loopback, for tests and the demo. It has RBAC and admission, but no
 * controller manager and no nodes: pods never run, and a deleted namespace stays `Terminating`.
 *
 * @module
 */
import { findProgram } from "../../find_program.ts";
import { freePort } from "../../free_port.ts";
import { waitUntil } from "../../wait_until.ts";
import { createTestAuthority, type ServerCertificate } from "../https/test_authority.ts";
import { tryProgram } from "../../run_program.ts";

const SEARCH_PATH = `${import.meta.dirname}/../../../.tools/bin:${Deno.env.get("PATH") ?? ""}`;
const START_TIMEOUT_MS = 180_000;
const POLL_MS = 400;
const LOG_TAIL_CHARS = 2_000;
/** The most that etcd takes in one transaction. */
const ETCD_BATCH = 128;
/** The server prepares a schema, a cache and a watch for each kind that it serves, which is most of its start. */
const UNUSED_APIS = [
  ...["autoscaling/v1", "autoscaling/v2", "batch/v1", "certificates.k8s.io/v1", "flowcontrol.apiserver.k8s.io/v1"],
  ...["events.k8s.io/v1", "node.k8s.io/v1", "resource.k8s.io/v1", "scheduling.k8s.io/v1", "storage.k8s.io/v1"],
];
/** Some of these would wait for the APIs above. None of them looks at a fleet's resources. */
const UNUSED_ADMISSION = [
  "DefaultStorageClass",
  "PersistentVolumeClaimResize",
  "Priority",
  "RuntimeClass",
  "ServiceAccount",
];
/** Trades memory for CPU time, which tests are short of. */
const GO_SETTINGS = { GOGC: "400", GOMAXPROCS: "1" };

/** Why no API server can be started here, or null. */
export function missingApiServer(): string | null {
  return missingProgram("kube-apiserver", "etcd", "kubectl");
}

/** Why these programs cannot be run here, or null. */
export function missingProgram(...names: string[]): string | null {
  const missing = names.find((name) => findProgram(name, SEARCH_PATH) === null);
  return missing === undefined ? null : `no ${missing} here, see ./dev setup --all`;
}

export interface ApiAnswer {
  readonly status: number;
  // deno-lint-ignore no-explicit-any
  readonly body: any;
}

export interface KubectlOptions {
  readonly stdin?: string;
  readonly env?: Readonly<Record<string, string>>;
}

export interface KubectlResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A server's process, with the end of its log. */
class Daemon {
  log = "";
  hasEnded = false;
  readonly #child: Deno.ChildProcess;
  readonly #ended: Promise<void>;

  constructor(name: string, flags: Readonly<Record<string, string | number | boolean>>) {
    this.#child = new Deno.Command(findProgram(name, SEARCH_PATH) ?? name, {
      args: Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`),
      clearEnv: true,
      env: { ...GO_SETTINGS, ETCD_UNSUPPORTED_ARCH: "arm64" },
      stdin: "null",
      stdout: "null",
      stderr: "piped",
    }).spawn();
    this.#ended = this.#follow();
  }

  async #follow(): Promise<void> {
    for await (const text of this.#child.stderr.pipeThrough(new TextDecoderStream())) {
      this.log = (this.log + text).slice(-LOG_TAIL_CHARS);
    }
    this.hasEnded = true;
    await this.#child.status;
  }

  /** After SIGTERM the API server would wait a minute for open watches. */
  async kill(): Promise<void> {
    try {
      this.#child.kill("SIGKILL");
    } catch { /* It has ended by itself. */ }
    await this.#ended;
  }
}

/** A running API server. Starting one costs seconds of CPU, so tests share it and take a namespace each. */
export class ApiServer {
  /** Holds `ca.crt`, `admin.crt`, `admin.key`, and etcd's data in `etcd/`. Removed by {@link stop}. */
  readonly directory: string;
  readonly caCert: string;
  /** The path of the administrator's kubeconfig. */
  readonly kubeconfig: string;
  readonly #client: Deno.HttpClient;
  #port = 0;
  #etcdUrl = "";
  #daemons: Daemon[] = [];
  #serial = 0;

  private constructor(directory: string, caCert: string, admin: ServerCertificate) {
    this.directory = directory;
    this.caCert = caCert;
    this.kubeconfig = `${directory}/kubeconfig`;
    // Over HTTP/2, most requests with a body stall for 40 ms.
    this.#client = Deno.createHttpClient({ caCerts: [caCert], http2: false, ...admin });
  }

  /** @param parent Where its directory goes. Default the system's place for temporary files */
  static async start(parent?: string): Promise<ApiServer> {
    const directory = await Deno.makeTempDir({ prefix: "kube-apiserver-", ...(parent ? { dir: parent } : {}) });
    const { caCert, issue } = await createTestAuthority();
    const admin = await issue({ client: "CN=admin, O=system:masters" });
    await Deno.writeTextFile(`${directory}/ca.crt`, caCert);
    for (const [name, { cert, key }] of Object.entries({ admin, server: await issue() })) {
      await Deno.writeTextFile(`${directory}/${name}.crt`, cert);
      await Deno.writeTextFile(`${directory}/${name}.key`, key, { mode: 0o600 });
    }
    const server = new ApiServer(directory, caCert, admin);
    try {
      await server.#launch(freePort);
      await Deno.rename(await server.writeKubeconfig(), server.kubeconfig);
      return server;
    } catch (error) {
      await server.stop();
      throw error;
    }
  }

  get url(): string {
    return `https://127.0.0.1:${this.#port}`;
  }

  /** One request as the administrator, far cheaper than {@link kubectl}. The header `impersonate-user` tests RBAC. */
  async request(
    method: string,
    path: string,
    body?: unknown,
    headers: Record<string, string> = {},
  ): Promise<ApiAnswer> {
    const response = await fetch(this.url + path, {
      client: this.#client,
      method,
      headers: { "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json", ...headers },
      body: body === undefined ? null : JSON.stringify(body),
    });
    const isJson = response.headers.get("content-type")?.includes("json");
    return { status: response.status, body: await (isJson ? response.json() : response.text()) };
  }

  /** Like {@link request}, but returns the body and throws unless it succeeds. */
  async must(...args: Parameters<ApiServer["request"]>): Promise<ApiAnswer["body"]> {
    const { body, status } = await this.request(...args);
    if (status >= 300) throw new Error(`Cannot ${args[0]} ${args[1]}: ${status} ${body.message ?? body}`);
    return body;
  }

  /** Runs kubectl as the administrator. It sees nothing of the user's own configuration. */
  kubectl(args: readonly string[], options: KubectlOptions = {}): Promise<KubectlResult> {
    return this.run("kubectl", args, options);
  }

  /** Runs another program as {@link kubectl} does. */
  async run(name: string, args: readonly string[], { env, stdin = "" }: KubectlOptions = {}): Promise<KubectlResult> {
    const { directory, kubeconfig } = this;
    const { code, out, err } = await tryProgram(findProgram(name, SEARCH_PATH) ?? name, args, {
      clearEnv: true,
      env: { ...GO_SETTINGS, PATH: SEARCH_PATH, HOME: directory, TMPDIR: directory, KUBECONFIG: kubeconfig, ...env },
      stdin,
    });
    return { code, stdout: out, stderr: err };
  }

  /** Creates a namespace and returns its name. */
  async createNamespace(name = `test-${++this.#serial}`): Promise<string> {
    await this.must("POST", "/api/v1/namespaces", { metadata: { name } });
    return name;
  }

  /** A token of an existing service account, as a pod gets it. */
  async tokenOf(namespace: string, account: string): Promise<string> {
    const path = `/api/v1/namespaces/${namespace}/serviceaccounts/${account}/token`;
    return (await this.must("POST", path, { spec: {} })).status.token;
  }

  /** Writes a kubeconfig for this server and returns its path. The default user is the administrator. */
  async writeKubeconfig(
    namespace = "default",
    user: object = { "client-certificate": "admin.crt", "client-key": "admin.key" },
  ): Promise<string> {
    const path = `${this.directory}/kubeconfig-${++this.#serial}`;
    const config = {
      apiVersion: "v1",
      kind: "Config",
      "current-context": "test",
      contexts: [{ name: "test", context: { cluster: "test", user: "test", namespace } }],
      clusters: [{ name: "test", cluster: { server: this.url, "certificate-authority": "ca.crt" } }],
      users: [{ name: "test", user }],
    };
    await Deno.writeTextFile(path, JSON.stringify(config), { mode: 0o600 });
    return path;
  }

  /**
   * Copies a custom resource, with its status, under other names. It writes straight into etcd, which spares the server
   * the admission of each copy.
   */
  async copy(path: string, names: readonly string[]): Promise<void> {
    const [, , group, , , namespace, plural, original] = path.split("/");
    const key = (name = original) => btoa(`/registry/${group}/${plural}/${namespace}/${name}`);
    const { kvs: [{ value }] } = await this.#etcd("range", { key: key() });
    const stored = atob(value);
    const { uid } = JSON.parse(stored).metadata;
    for (let start = 0; start < names.length; start += ETCD_BATCH) {
      const success = names.slice(start, start + ETCD_BATCH).map((name) => {
        const text = stored.replaceAll(`"${original}"`, `"${name}"`).replaceAll(uid, crypto.randomUUID());
        return { requestPut: { key: key(name), value: btoa(text) } };
      });
      await this.#etcd("txn", { success });
    }
  }

  async #etcd(call: string, request: object): Promise<ApiAnswer["body"]> {
    const init = { client: this.#client, method: "POST", body: JSON.stringify(request) };
    const response = await fetch(`${this.#etcdUrl}/v3/kv/${call}`, init);
    if (!response.ok) throw new Error(`Cannot ask etcd for a ${call}: ${await response.text()}`);
    return await response.json();
  }

  /** Kills the API server and etcd, and starts them again at the same address. */
  async restart(whileDown?: () => unknown): Promise<void> {
    await this.#kill();
    await whileDown?.();
    await this.#launch(() => this.#port);
  }

  async stop(): Promise<void> {
    await this.#kill();
    this.#client.close();
    await Deno.remove(this.directory, { recursive: true });
  }

  async #kill(): Promise<void> {
    await Promise.all(this.#daemons.splice(0).map((daemon) => daemon.kill()));
  }

  /** Neither program takes port 0 and tells the result reliably, so another process may take a port first. */
  async #launch(port: () => number): Promise<void> {
    const isReady = (path: string) => this.request("GET", path).then(({ status }) => status === 200, () => false);
    const step = async () => {
      if (this.#daemons.length === 0) this.#spawn(this.#port = port());
      const ended = this.#daemons.find(({ hasEnded }) => hasEnded);
      if (ended === undefined) return await isReady("/readyz") && await isReady("/api/v1/namespaces/default");
      if (!ended.log.includes("address already in use")) throw new Error(`Cannot start the API server: ${ended.log}`);
      await this.#kill();
      return false;
    };
    await waitUntil("the API server", step, START_TIMEOUT_MS, POLL_MS);
  }

  #spawn(port: number): void {
    const { directory } = this;
    const etcd = this.#etcdUrl = `http://127.0.0.1:${freePort()}`;
    const peer = "http://127.0.0.1:0";
    this.#daemons.push(
      new Daemon("etcd", {
        "data-dir": `${directory}/etcd`,
        "listen-client-urls": etcd,
        "advertise-client-urls": etcd,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": `default=${peer}`,
        // Tests kill the process, never the machine.
        "unsafe-no-fsync": true,
      }),
      new Daemon("kube-apiserver", {
        "etcd-servers": etcd,
        "secure-port": port,
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "tls-cert-file": `${directory}/server.crt`,
        "tls-private-key-file": `${directory}/server.key`,
        "client-ca-file": `${directory}/ca.crt`,
        "service-account-key-file": `${directory}/server.crt`,
        "service-account-signing-key-file": `${directory}/server.key`,
        "service-account-issuer": "https://kubernetes.example",
        "service-cluster-ip-range": "10.0.0.0/24",
        "authorization-mode": "RBAC",
        "disable-admission-plugins": UNUSED_ADMISSION.join(),
        "etcd-count-metric-poll-period": 0,
        "enable-priority-and-fairness": false,
        "runtime-config": UNUSED_APIS.map((api) => `${api}=false`).join(),
      }),
    );
  }
}
