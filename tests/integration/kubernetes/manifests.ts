/**
 * `deploy/kubernetes` on a real API server: the CRDs, admission and RBAC.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { join, relative } from "node:path";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { decodeProblems } from "../../../testing/decode_problems.ts";
import { place } from "../../../contracts/resources/placement.ts";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { taskRunSpec } from "../../../contracts/tasks/task_run.ts";
import { KINDS } from "../../../fleet/kinds/registry.ts";
import { mayChangeResources } from "../../../fleet/stores/kubernetes/access_review.ts";
import { readKubeconfig } from "../../../fleet/stores/kubernetes/kubeconfig.ts";
import { decodeManifest } from "../../../fleetctl/manifest/decode_manifest.ts";
import type { ApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import {
  BAD,
  changed,
  type Changes,
  edgesOf,
  GOOD,
  ONLY_SERVER_ACCEPTS,
  ONLY_SERVER_REFUSES,
  sampleOf,
} from "../../../testing/samples/resource_corpus.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const BASE = join(REPOSITORY_ROOT, "deploy", "kubernetes");
const NAMESPACE = "harmony-fleet";
const CORE = `/api/v1/namespaces/${NAMESPACE}`;
const CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const RBAC = `/apis/rbac.authorization.k8s.io/v1/namespaces/${NAMESPACE}`;
const DRY_RUN = "?dryRun=All&fieldValidation=Strict";
const OPERATOR = `system:serviceaccount:${NAMESPACE}:fleet-operator`;

const pathOf = (kind: ResourceKind, namespace = NAMESPACE) =>
  `/apis/${API_VERSION}/namespaces/${namespace}/${kind.toLowerCase()}s`;

/** Fails on warnings too. */
async function kubectl(server: ApiServer, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await server.kubectl(args);
  assertEquals([code, stderr], [0, ""]);
  return stdout;
}

function untilStatus(server: ApiServer, status: number, ...request: Parameters<ApiServer["request"]>) {
  const answers = async () => (await server.request(...request)).status === status;
  return waitUntil(`${status} for ${request[0]} ${request[1]}`, answers, 60_000, 100);
}

/** Installs everything, and creates one resource of each kind, named `stored`. */
const test = sharedApiServer(async (server) => {
  await kubectl(server, "apply", "-k", BASE);
  await Promise.all(RESOURCE_KINDS.map(async (kind) => {
    await untilStatus(server, 200, "GET", pathOf(kind));
    const created = await server.must("POST", pathOf(kind), changed(kind, "metadata.name", "stored"));
    await server.must("PUT", `${pathOf(kind)}/stored/status`, { ...created, status: sampleOf(kind).status });
  }));
  // Admission policies take effect after a moment.
  await untilStatus(
    server,
    422,
    "POST",
    pathOf("Device") + DRY_RUN,
    changed("Device", "metadata.labels.device-id", "x"),
  );
  await untilStatus(server, 403, "DELETE", CORE + DRY_RUN);
});

async function verdicts(server: ApiServer, corpus: readonly Changes[]) {
  const all = [];
  // Dry runs change none of them.
  const metadataOf: Partial<Record<ResourceKind, object>> = {};
  for (const [kind, path, values] of corpus) {
    const stored = `${pathOf(kind)}/stored`;
    const metadata = path.startsWith("status") && (metadataOf[kind] ??= (await server.must("GET", stored)).metadata);
    for (const value of values) {
      const { status, ...document } = changed(kind, path, value);
      const answer = metadata
        ? await server.request("PUT", `${stored}/status${DRY_RUN}`, { ...document, metadata, status })
        : await server.request("POST", pathOf(kind) + DRY_RUN, document);
      assert([200, 201, 400, 422].includes(answer.status), answer.body.message);
      all.push({
        change: `${kind} ${path}: ${JSON.stringify(value)?.slice(0, 80)}`,
        decoder: metadata
          ? status === undefined || decodeProblems(KINDS[kind].status, status).length === 0
          : decodeManifest(document).ok,
        server: answer.status < 300,
        message: answer.body.message?.slice(0, 300),
      });
    }
  }
  return all;
}

for (
  const [title, corpus, byDecoder, byServer] of [
    ["the decoders and the API server accept the good documents", GOOD, true, true],
    ["the decoders and the API server refuse the bad documents", BAD, false, false],
    ["only the decoders refuse what a CRD cannot check", ONLY_SERVER_ACCEPTS, false, true],
    ["only the API server refuses a label prefix that is no DNS name", ONLY_SERVER_REFUSES, true, false],
  ] as const
) {
  test(title, async (server) => {
    const all = await verdicts(server, corpus);
    assertEquals(all.filter(({ decoder, server }) => decoder !== byDecoder || server !== byServer), []);
  });
}

test("the decoders and the API server agree on each field's type and limits", async (server) => {
  // Side by side, the processes wake far less often for the same requests.
  const parts = RESOURCE_KINDS.flatMap((kind) => [edgesOf(kind, "spec"), edgesOf(kind, "status")]);
  const all = (await Promise.all(parts.map((edges) => verdicts(server, edges)))).flat();
  const known = new Set((await verdicts(server, ONLY_SERVER_ACCEPTS)).map(({ change }) => change));
  assertEquals(all.filter(({ change, decoder, server }) => decoder !== server && !known.has(change)), []);
});

test("the API server fills in the same defaults as the decoders", async (server) => {
  for (const kind of RESOURCE_KINDS) {
    for (const [, path] of edgesOf(kind, "spec")) {
      const document = changed(kind, path, undefined);
      if (!decodeManifest(document).ok) continue;
      const { spec } = await server.must("POST", pathOf(kind) + DRY_RUN, document);
      assertEquals(spec, KINDS[kind].spec(document.spec, "spec"), `${kind} without ${path}`);
    }
  }
});

test("a run's spec cannot change, not even by an optional field, but its labels can", async (server) => {
  const path = `${pathOf("TaskRun")}/stored${DRY_RUN}`;
  const selectors = [{ matchLabels: null }, { matchLabels: { rack: "1" } }, { matchExpressions: [] }];
  for (const spec of [{ deadlineSeconds: 61 }, ...selectors.map((targetSelector) => ({ targetSelector }))]) {
    const { body } = await server.request("PATCH", path, { spec });
    assertStringIncludes(String(body.message), "cannot be changed once the run is created", JSON.stringify(spec));
  }
  assertEquals((await server.request("PATCH", path, { spec: null })).status, 422);
  await server.must("PATCH", path, { metadata: { labels: { ticket: "42" } } });
});

test("a selector with matchExpressions is stored, and places no device", async (server) => {
  for (const matchExpressions of [null, [], [{ key: "site", operator: "Exists" }]]) {
    const run = changed("TaskRun", "spec.targetSelector", { matchExpressions });
    const { spec } = await server.must("POST", pathOf("TaskRun") + DRY_RUN, run);
    const placement = place(taskRunSpec(spec, "spec"), { groups: spec.allowedGroups, labels: { site: "a" } });
    assertEquals(placement, { placed: false, reason: "MatchExpressionsUnsupported" });
  }
});

test("kubectl apply cannot widen a selector by dropping an empty value", async (server) => {
  const selectors = [{ matchLabels: { site: null } }, { matchLabels: null }, { matchExpressions: null }, {}];
  const stdin = selectors.map((selector) => JSON.stringify(changed("TaskRun", "spec.targetSelector", selector))).join(
    "",
  );
  const { stdout, stderr } = await server.kubectl(["apply", "--dry-run=server", "-f", "-"], { stdin });
  assertEquals(
    [stdout.match(/created/g)?.length, stderr.match(/has no value|must have a value/g)?.length],
    [1, 3],
    stderr,
  );
});

test("server-side apply cannot widen a selector with an empty value either", async (server) => {
  for (const name of ["new", "stored"]) {
    const path = `${pathOf("AgentRelease")}/${name}${DRY_RUN}&fieldManager=gitops&force=true`;
    for (const selector of [null, { matchLabels: null }, { matchLabels: { site: null } }]) {
      const patch = { ...changed("AgentRelease", "spec.targetSelector", selector), metadata: { name } };
      const { body } = await server.request("PATCH", path, patch, { "content-type": "application/apply-patch+yaml" });
      assertStringIncludes(String(body.message), "targetSelector", `${name} ${JSON.stringify(selector)}`);
    }
  }
});

test("server-side apply reports a conflict instead of merging groups or selectors", async (server) => {
  const path = `${pathOf("AgentRelease")}/stored${DRY_RUN}&fieldManager=second`;
  for (const spec of [{ allowedGroups: ["lab"] }, { targetSelector: { matchLabels: { rack: "1" } } }]) {
    const patch = { apiVersion: API_VERSION, kind: "AgentRelease", spec };
    const { status } = await server.request("PATCH", path, patch, { "content-type": "application/apply-patch+yaml" });
    assertEquals(status, 409);
  }
});

test("kubectl knows the category, short names, columns, conditions and descriptions", async (server) => {
  // Refreshes kubectl's cache, which predates the CRDs.
  await kubectl(server, "api-resources");
  const table = await kubectl(server, "-n", NAMESPACE, "get", "fleet");
  for (const kind of RESOURCE_KINDS) assertStringIncludes(table, `${kind.toLowerCase()}.fleet.nationtech.io/stored`);
  assertMatch(table, /LIVENESS +AGENT +RELEASE .*\n\S+ +Online +1.4.0 +agent-1.4 +RolledBack +\["production"\]/);
  assertMatch(table, /PHASE +REASON +DONE +TARGETS .*\n\S+ +Failed +DevicesFailed +2 +3 /);
  await kubectl(server, "-n", NAMESPACE, "wait", "--for=condition=Ready", "frel/stored");
  const explained = await kubectl(server, "explain", "frel.spec.priority");
  assertMatch(explained.replaceAll(/\s+/g, " "), /highest priority wins.* From -1000000 to 1000000. Default 0./);
});

test("the CRDs and the namespace cannot be deleted until their label is removed", async (server) => {
  const label = (value: string | null) => ({ metadata: { labels: { "fleet.nationtech.io/protected": value } } });
  for (const path of [CORE, `${CRDS}/devices.fleet.nationtech.io`]) {
    assertStringIncludes(
      String((await server.request("DELETE", path + DRY_RUN)).body.message),
      "first remove the label",
    );
    await server.must("PATCH", path, label(null));
    await server.must("DELETE", path + DRY_RUN);
    await server.must("PATCH", path, label("true"));
  }
});

test("the operator's pod meets the restricted security standard, which the namespace enforces", async (server) => {
  const { spec: { replicas, template } } = await server.must(
    "GET",
    `/apis/apps/v1/namespaces/${NAMESPACE}/deployments/fleet-operator`,
  );
  assertEquals([replicas, template.spec.containers[0].securityContext.readOnlyRootFilesystem], [2, true]);
  const create = (spec: object) => server.request("POST", `${CORE}/pods${DRY_RUN}`, { metadata: { name: "a" }, spec });
  assertEquals((await create(template.spec)).status, 201);
  assertEquals((await create({ ...template.spec, securityContext: {} })).status, 403);
});

/** Tries every verb on a kind, and returns those that succeed. The others must be forbidden. */
async function allowedVerbs(server: ApiServer, user: string, kind: ResourceKind): Promise<string[]> {
  const [all, one] = [pathOf(kind), `${pathOf(kind)}/stored`];
  const stored = await server.must("GET", one);
  const requests: Record<string, [method: string, path: string, body?: unknown]> = {
    get: ["GET", one],
    list: ["GET", all],
    create: ["POST", all, sampleOf(kind)],
    update: ["PUT", one, stored],
    patch: ["PATCH", one, {}],
    delete: ["DELETE", one],
    "delete all": ["DELETE", all],
    "update status": ["PUT", `${one}/status`, stored],
    "patch status": ["PATCH", `${one}/status`, {}],
    "list elsewhere": ["GET", pathOf(kind, "default")],
  };
  const allowed = [];
  for (const [verb, [method, path, body]] of Object.entries(requests)) {
    const { status } = await server.request(method, path + DRY_RUN, body, { "impersonate-user": user });
    if (status < 300) allowed.push(verb);
    else assertEquals(status, 403, `${verb} ${kind}`);
  }
  return allowed;
}

test("the operator may write statuses, but never change a spec", async (server) => {
  const more: Partial<Record<ResourceKind, string[]>> = { Device: ["create"], TaskRun: ["create", "delete"] };
  for (const kind of RESOURCE_KINDS) {
    assertEquals(
      await allowedVerbs(server, OPERATOR, kind),
      ["get", "list", ...more[kind] ?? [], "update status"],
      kind,
    );
  }
});

test("beyond the fleet, the operator may only read its own namespace and CRDs", async (server) => {
  const status = async (method: string, path: string, body?: unknown) =>
    (await server.request(method, path, body, { "impersonate-user": OPERATOR })).status;
  for (const path of [CORE, ...RESOURCE_KINDS.map((kind) => `${CRDS}/${kind.toLowerCase()}s.fleet.nationtech.io`)]) {
    assertEquals([await status("GET", path), await status("PATCH", path, {})], [200, 403], path);
  }
  for (const path of [`${CORE}/secrets`, `${CORE}/pods`, `${RBAC}/rolebindings`, CRDS, "/api/v1/namespaces/default"]) {
    assertEquals([await status("GET", path), await status("POST", path, {})], [403, 403], path);
  }
});

test("a second fleet, from the base for OKD, leaves the first one its permissions", async (server) => {
  const overlay = await Deno.makeTempDir({ dir: server.directory });
  const resources = [relative(overlay, join(BASE, "..", "openshift"))];
  await Deno.writeTextFile(join(overlay, "kustomization.yaml"), JSON.stringify({ namespace: "second", resources }));
  await kubectl(server, "apply", "-k", overlay);
  for (const user of ["system:serviceaccount:second:fleet-operator", OPERATOR]) {
    await untilStatus(server, 200, "GET", `${CRDS}/devices.fleet.nationtech.io`, undefined, {
      "impersonate-user": user,
    });
  }
  const { spec } = await server.must("GET", "/apis/apps/v1/namespaces/second/deployments/fleet-operator");
  assertEquals(Object.keys(spec.template.spec.securityContext).sort(), ["runAsNonRoot", "seccompProfile"]);
  const policy = await server.must(
    "GET",
    "/apis/networking.k8s.io/v1/namespaces/second/networkpolicies/fleet-operator",
  );
  assertStringIncludes(JSON.stringify(policy.spec.egress), '"port":5353');
});

test("the components install on either base, with the operator's image, security context and egress", async (server) => {
  for (const namespace of ["kubernetes", "openshift"]) {
    const overlay = await Deno.makeTempDir({ dir: server.directory });
    const kustomization = {
      namespace,
      resources: [relative(overlay, join(BASE, "..", namespace))],
      components: ["callout", "dashboard", "scraping"].map((name) => relative(overlay, join(BASE, "components", name))),
      images: [{ name: "registry.example/fleet-operator", newTag: "1.4.0" }],
    };
    await Deno.writeTextFile(join(overlay, "kustomization.yaml"), JSON.stringify(kustomization));
    // A pod that breaks the restricted security standard would cause a warning.
    await kubectl(server, "apply", "-k", overlay);
    const sharedFields = async (name: string) => {
      const { spec } = await server.must("GET", `/apis/apps/v1/namespaces/${namespace}/deployments/${name}`);
      const policy = await server.must(
        "GET",
        `/apis/networking.k8s.io/v1/namespaces/${namespace}/networkpolicies/${name}`,
      );
      return [spec.template.spec.containers[0].image, spec.template.spec.securityContext, policy.spec.egress];
    };
    for (const name of ["fleet-callout", "fleet-dashboard"]) {
      assertEquals(await sharedFields(name), await sharedFields("fleet-operator"));
    }
    await untilStatus(server, 200, "GET", pathOf("Device", namespace), undefined, {
      "impersonate-user": `system:serviceaccount:${namespace}:fleet-dashboard`,
    });
  }
});

test("an editor cannot forge a status, and a viewer cannot write", async (server) => {
  const roles = { "fleet-editor": ["create", "update", "patch", "delete"], "fleet-viewer": [] };
  for (const [name, writes] of Object.entries(roles)) {
    const account = `as-${name}`;
    await server.must("POST", `${CORE}/serviceaccounts`, { metadata: { name: account } });
    const subjects = [{ kind: "User", name }, { kind: "ServiceAccount", name: account }];
    const binding = { metadata: { name }, roleRef: { kind: "Role", name }, subjects };
    await server.must("POST", `${RBAC}/rolebindings`, binding);
    await untilStatus(server, 200, "GET", pathOf("Device"), undefined, { "impersonate-user": name });
    for (const kind of RESOURCE_KINDS) assertEquals(await allowedVerbs(server, name, kind), ["get", "list", ...writes]);
    const kubeconfig = await server.writeKubeconfig(NAMESPACE, { token: await server.tokenOf(NAMESPACE, account) });
    assertEquals(await mayChangeResources(await readKubeconfig([kubeconfig]), 60_000), writes.length > 0);
  }
});
