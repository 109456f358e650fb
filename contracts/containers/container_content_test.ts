import { assert, assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { fieldsIgnoredBy } from "../../testing/samples/stack_container.ts";
import { containerContent, sameContainers } from "./container_content.ts";
import { podmanV0 } from "./podman_workload.ts";

const app = { name: "app", image: "registry.example/app:1", ports: [{ containerPort: 80, hostPort: 80 }] };
const side = { name: "side", image: "registry.example/side:1" };
const workload = (...containers: object[]) => podmanV0({ containers }, "");

Deno.test({
  name: "sameContainers() ignores explicit defaults, the pull policy and order",
  permissions: "none",
  fn: () => {
    const before = workload(app, side);
    for (
      const same of [
        { restartPolicy: "always" },
        { stopTimeoutSeconds: 10 },
        { pullPolicy: "always" },
        { env: {}, volumes: [], labels: {} },
        { ports: [{ containerPort: 80, hostPort: 80, protocol: "tcp" }] },
      ]
    ) {
      assert(sameContainers(before, workload({ ...app, ...same }, side)), JSON.stringify(same));
    }
    assert(sameContainers(before, workload(side, app)));
    const others = [[app], [app, { ...side, name: "other" }], [app, { ...side, env: { A: "" } }], [app, side, {
      ...side,
      name: "b",
    }]];
    for (const other of others) assert(!sameContainers(before, workload(...other)), JSON.stringify(other));
  },
});

pure("containerContent() leaves out only the fields whose change needs no new container", () => {
  assertEquals(
    fieldsIgnoredBy(containerContent),
    ["healthCheck.restart", "name", "pullPolicy"],
    "add the new field to containerContent(), or the agent never applies it",
  );
});
