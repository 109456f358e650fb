import { LABELS_MAX } from "../../contracts/core/limits.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { collectionPath } from "../../fleet/stores/kubernetes/objects.ts";
import { KubernetesStore } from "../../fleet/stores/kubernetes/store.ts";
import type { ApiServer } from "../../testing/servers/kubernetes/api_server.ts";
import { adminLogin, installCrds } from "../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../testing/servers/kubernetes/shared_server.ts";
import { testResourceStore } from "./resource_store.ts";

testResourceStore("Kubernetes store", async (server: ApiServer) => {
  const { access } = await adminLogin(server);
  const malformed: string[] = [];
  const onMalformed = (kind: string, name: string) => malformed.push(`${kind} ${name}`);
  const store = new KubernetesStore(access, { fieldManager: "test", onMalformed });
  return {
    store,
    malformed,
    close: async () => store.close(),
    async corrupt(kind, name) {
      // A CRD cannot limit labels.
      const labels = Object.fromEntries(Array.from({ length: LABELS_MAX + 1 }, (_, index) => [`l${index}`, ""]));
      const path = `${collectionPath(access.namespace, kind)}/${name}?fieldManager=other`;
      const object = { apiVersion: API_VERSION, kind, metadata: { name, labels } };
      await server.must("PATCH", path, object, { "content-type": "application/apply-patch+yaml" });
    },
  };
}, sharedApiServer(installCrds));
