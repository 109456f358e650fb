/**
 * Follows docs/guides/kubernetes.md. The test's API server has no nodes, so Podman stands in for the kubelet.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { buildImage } from "../../../build/kubernetes/image.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { TZDATA_DIRECTORY } from "../../../lib/time_zones.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { ApiServer, missingApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { sampleOf } from "../../../testing/samples/resource_corpus.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";

const NAMESPACE = "harmony-fleet";
const VERSION = "1.4.0";
const TIMEOUT_MS = 120_000;
const POLL_MS = 250;

async function writeFiles(folder: string, files: Record<string, string>, mode = 0o644): Promise<void> {
  await Deno.mkdir(folder);
  await Deno.chmod(folder, 0o755);
  for (const [name, text] of Object.entries(files)) {
    await Deno.writeTextFile(`${folder}/${name}`, text);
    await Deno.chmod(`${folder}/${name}`, mode);
  }
}

/** Applies the page's overlay, and returns the spec of the operator's pods. */
async function install(server: ApiServer, { dir, server: nats }: ControlPlane) {
  const page = await Deno.readTextFile(`${REPOSITORY_ROOT}/docs/guides/kubernetes.md`);
  const config = JSON.parse(await Deno.readTextFile(`${REPOSITORY_ROOT}/deploy/kubernetes/operator.json`));
  // By name, to prove that the image can resolve one.
  config.nats.servers = [`tls://localhost:${nats.port}`];
  await Deno.symlink(REPOSITORY_ROOT, `${dir}/harmony-fleet`);
  await writeFiles(`${dir}/my-fleet`, {
    "kustomization.yaml": /```yaml\n([^`]*)/.exec(page)?.[1] ?? "",
    "operator.json": JSON.stringify({ ...config, metrics: { port: 0 } }),
    "password": await Deno.readTextFile(`${dir}/operator/password`),
    "ca.pem": await Deno.readTextFile(`${dir}/operator/ca.pem`),
  });
  const { code, stderr } = await server.kubectl(["apply", "--server-side", "-k", `${dir}/my-fleet`]);
  assertEquals([code, stderr], [0, ""]);
  const { spec } = await server.must("GET", `/apis/apps/v1/namespaces/${NAMESPACE}/deployments/fleet-operator`);
  const [{ image, ports }] = spec.template.spec.containers;
  assertEquals(image, `registry.example/ops/fleet-operator:${VERSION}`);
  assertEquals(ports[0].containerPort, config.metrics.port);
  return spec.template.spec;
}

/** Writes a pod's volumes below `dir`, and returns the options with which Podman runs it as a kubelet would. */
async function podOptions(server: ApiServer, pod: Awaited<ReturnType<typeof install>>, dir: string) {
  const { defaultMode, sources: [{ configMap }, { secret }] } = pod.volumes[0].projected;
  const read = async (path: string): Promise<Record<string, string>> =>
    (await server.must("GET", `/api/v1/namespaces/${NAMESPACE}/${path}`)).data;
  const files = await read(`configmaps/${configMap.name}`);
  for (const [name, value] of Object.entries(await read(`secrets/${secret.name}`))) files[name] = atob(value);
  await writeFiles(`${dir}/config`, files, defaultMode);
  const token = await server.tokenOf(NAMESPACE, pod.serviceAccountName);
  await writeFiles(`${dir}/account`, { token, namespace: NAMESPACE, "ca.crt": server.caCert });
  const { hostname, port } = new URL(server.url);
  return [
    ...["--read-only", "--read-only-tmpfs=false", "--cap-drop=all", "--http-proxy=false", "--log-driver=k8s-file"],
    `--user=${pod.securityContext.runAsUser}:${pod.securityContext.runAsGroup}`,
    // In place of fsGroup: in the container, our files belong to group 0.
    "--group-add=0",
    `--volume=${dir}/config:${pod.containers[0].volumeMounts[0].mountPath}:ro`,
    `--volume=${dir}/account:/var/run/secrets/kubernetes.io/serviceaccount:ro`,
    `--env=KUBERNETES_SERVICE_HOST=${hostname}`,
    `--env=KUBERNETES_SERVICE_PORT=${port}`,
  ];
}

const imageParent = await Deno.makeTempDir();
Deno.test.afterAll(() => Deno.remove(imageParent, { recursive: true }));
const IMAGE = `${imageParent}/image`;
let built: Promise<string> | undefined;

/** Its digest. The tests take the same first build. */
const firstBuild = () => built ??= buildImage(VERSION, IMAGE);

const missing = missingApiServer() ?? await podmanMissing();

Deno.test({
  name: `the image runs as the Deployment says, and reconciles with its role${missing ? ` (skipped: ${missing})` : ""}`,
  ignore: missing !== undefined,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const plane = stack.use(await startControlPlane({ host: ["localhost"] }));
    const server = stack.adopt(await ApiServer.start(), (server) => server.stop());
    const engine = stack.adopt(await PodmanService.start(), (engine) => engine.close());
    const podman = async (...args: string[]) => {
      const { code, stdout, stderr } = await engine.podman(...args);
      assert(code === 0, stderr);
      return (stdout + stderr).trim();
    };
    const pod = await install(server, plane);
    await firstBuild();
    const options = await podOptions(server, pod, plane.dir);
    await podman("run", "--detach", "--name=operator", ...options, `oci:${IMAGE}:${VERSION}`);
    const until = (what: string, check: () => Promise<boolean>) =>
      waitUntil(what, check, TIMEOUT_MS, POLL_MS).catch(async (cause) => {
        throw new Error(`The operator logged: ${await podman("logs", "operator")}`, { cause });
      });

    const loggedPort = async () => /serving metrics.*port\D+(\d+)/.exec(await podman("logs", "operator"))?.[1];
    await until("the probes' port", async () => await loggedPort() !== undefined);
    const origin = `http://127.0.0.1:${await loggedPort()}`;
    for (const { httpGet: { path } } of [pod.containers[0].livenessProbe, pod.containers[0].readinessProbe]) {
      await until(path, async () => await (await fetch(origin + path)).text() === "ok\n");
    }

    const fleet = `/apis/${API_VERSION}/namespaces/${NAMESPACE}`;
    const schedule = sampleOf("TaskSchedule");
    await server.must("POST", `${fleet}/taskschedules`, schedule);
    // The operator ignores a request that is older than its schedule.
    const request = { spec: { runRequestedAt: new Date().toISOString() } };
    await server.must("PATCH", `${fleet}/taskschedules/${schedule.metadata.name}`, request);
    const firstRun = async () => (await server.must("GET", `${fleet}/taskruns`)).items[0];
    await until("the schedule's run", async () => (await firstRun())?.status?.reason === "NoTargets");

    await podman("stop", "--time=60", "operator");
    assertEquals(await podman("inspect", "--format={{.State.ExitCode}}", "operator"), "0");
  },
});

Deno.test("the image has this machine's time zones", async () => {
  const blob = (digest: string) => `${IMAGE}/blobs/${digest.replace(":", "/")}`;
  const { layers } = JSON.parse(await Deno.readTextFile(blob(await firstBuild())));
  const zone = `${TZDATA_DIRECTORY}/America/Vancouver`;
  await runProgram("tar", ["-xf", blob(layers.at(-1).digest), "-C", imageParent, `.${zone}`]);
  assertEquals(await Deno.readFile(imageParent + zone), await Deno.readFile(zone));
});

Deno.test("the same sources give the same image", async () => {
  assertEquals(await firstBuild(), await buildImage(VERSION, IMAGE));
});
