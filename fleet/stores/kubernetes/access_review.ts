/**
 * Asks the API server what a login may do, as `kubectl auth can-i` does.
 *
 * @module
 */
import { API_VERSION, RESOURCE_KINDS } from "../../../contracts/resources/resource.ts";
import { KubeClient } from "./client.ts";
import type { ClusterAccess } from "./kubeconfig.ts";
import { pluralOf } from "./objects.ts";

/**
 * Whether a login may change any kind of the fleet's resources.
 *
 * @throws {FleetError} `E_STORE_*`
 */
export async function mayChangeResources(access: ClusterAccess, requestTimeoutMs: number): Promise<boolean> {
  using stack = new DisposableStack();
  const client = stack.adopt(new KubeClient(access, { requestTimeoutMs }), (open) => open.close());
  const [group] = API_VERSION.split("/");
  for (const kind of RESOURCE_KINDS) {
    const resourceAttributes = { namespace: access.namespace, verb: "update", group, resource: pluralOf(kind) };
    const { status } = await client.request<{ status?: { allowed?: boolean } }>({
      what: "read the login's permissions",
      method: "POST",
      path: "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
      body: { spec: { resourceAttributes } },
    });
    if (status?.allowed) return true;
  }
  return false;
}
