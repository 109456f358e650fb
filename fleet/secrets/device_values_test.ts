import { assertEquals } from "@std/assert";
import { VALUES_ENTRY_SCHEMA } from "../../contracts/containers/secrets.ts";
import { SecretCatalog } from "./catalog.ts";
import { secretProblemsOf, type ValueSource } from "./device_values.ts";

const WORKLOAD = { containers: [{ name: "app", image: "registry.example/app:1", secrets: [{ name: "key" }] }] };
const CURRENT_AGENT = { agentVersion: "1.0.0", workloads: { enabled: true, schema: VALUES_ENTRY_SCHEMA } };

/** A device of the groups `a` and `b`, in a fleet that has set the secret for the groups `setFor`. */
function device(setFor: readonly string[], status: ValueSource["status"]): ValueSource {
  const secrets = setFor.map((group) => {
    const versions = [{ version: group.repeat(16), setAt: "2026-06-01T00:00:00Z" }];
    return { type: "secret", name: "key", group, versions } as const;
  });
  return { id: "d1", groups: ["a", "b"], labels: {}, status, catalog: new SecretCatalog(secrets) };
}

Deno.test("a secret that is set for two of a device's groups is a problem", () => {
  assertEquals(secretProblemsOf(WORKLOAD, device(["a"], CURRENT_AGENT)), []);
  assertEquals(secretProblemsOf(WORKLOAD, device(["a", "b"], CURRENT_AGENT)), [{
    reason: "GroupsOverlap",
    secret: "key",
  }]);
});

Deno.test("an agent is too old for a secret only once it has reported its version", () => {
  assertEquals(secretProblemsOf(WORKLOAD, device(["a"], undefined)), []);
  assertEquals(secretProblemsOf(WORKLOAD, device(["a"], { agentVersion: "0.1.0" })), [{
    reason: "AgentTooOld",
    secret: "key",
  }]);
});

Deno.test("a secret that is not set is a problem only for a device that still has a value", () => {
  const source = device([], CURRENT_AGENT);
  const entry = { podmanV0: WORKLOAD, values: { secrets: { key: "a".repeat(16) } } };
  assertEquals(secretProblemsOf(WORKLOAD, source), []);
  assertEquals(secretProblemsOf(WORKLOAD, source, entry), [{ reason: "NotSet", secret: "key" }]);
});
