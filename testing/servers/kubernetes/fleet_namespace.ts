/**
 * A fleet's CRDs and namespaces on a test API server.
 *
 * @module
 */
import { parse, parseAllDocuments } from "yaml";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { type ClusterAccess, readKubeconfig } from "../../../fleet/stores/kubernetes/kubeconfig.ts";
import { collectionPath, definitionPath, pluralOf } from "../../../fleet/stores/kubernetes/objects.ts";
import { waitUntil } from "../../wait_until.ts";
import type { ApiServer } from "./api_server.ts";

const WAIT_MS = 60_000;
const POLL_MS = 100;

function manifest(name: string): Promise<string> {
  return Deno.readTextFile(new URL(`../../../deploy/kubernetes/${name}.yaml`, import.meta.url));
}

/** Installs the CRDs that are missing, without the policy that protects them from deletion. */
export async function installCrds(server: ApiServer, kinds: readonly ResourceKind[] = RESOURCE_KINDS): Promise<void> {
  await Promise.all(kinds.map(async (kind) => {
    if ((await server.request("GET", definitionPath(kind))).status === 404) {
      const definition = parse(await manifest(`crds/${pluralOf(kind)}`));
      await server.must("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    }
    const isServed = async () => (await server.request("GET", collectionPath("default", kind))).status === 200;
    await waitUntil(`the CRD of ${kind}`, isServed, WAIT_MS, POLL_MS);
  }));
}

export interface NamespaceLogin {
  readonly kubeconfig: string;
  readonly access: ClusterAccess;
}

/** The administrator's login to a new namespace. */
export async function adminLogin(server: ApiServer, namespace?: string): Promise<NamespaceLogin> {
  const kubeconfig = await server.writeKubeconfig(await server.createNamespace(namespace));
  return { kubeconfig, access: await readKubeconfig([kubeconfig]) };
}

/** Gives a namespace the operator's service account, with exactly the permissions that are shipped. */
export async function operatorLogin(server: ApiServer, namespace: string): Promise<NamespaceLogin> {
  const text = (await manifest("rbac")).replaceAll("harmony-fleet", namespace);
  for (const object of parseAllDocuments(text).map((document) => document.toJS())) {
    for (const subject of object.subjects ?? []) subject.namespace = namespace;
    const group = object.apiVersion === "v1" ? "/api/v1" : `/apis/${object.apiVersion}`;
    const scope = object.kind.startsWith("Cluster") ? "" : `/namespaces/${namespace}`;
    await server.must("POST", `${group}${scope}/${object.kind.toLowerCase()}s`, object);
  }
  const asOperator = { "impersonate-user": `system:serviceaccount:${namespace}:fleet-operator` };
  const list = () => server.request("GET", `${collectionPath(namespace, "Device")}?limit=1`, undefined, asOperator);
  await waitUntil("the operator's role", async () => (await list()).status === 200, WAIT_MS, POLL_MS);
  const kubeconfig = await server.writeKubeconfig(namespace, {
    token: await server.tokenOf(namespace, "fleet-operator"),
  });
  return { kubeconfig, access: await readKubeconfig([kubeconfig]) };
}
