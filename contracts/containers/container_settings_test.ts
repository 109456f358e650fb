import { assertEquals, assertThrows } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { STACK_CONTAINER } from "../../testing/samples/stack_container.ts";
import { startOrder } from "./container_conflicts.ts";
import { FILES_MAX } from "./container_settings.ts";
import { FleetError } from "../core/errors.ts";
import { podmanV0 } from "./podman_workload.ts";

const named = (name: string, members: object = {}) => ({ name, image: "localhost/app:1", ...members });
const after = (name: string, ...others: string[]) => named(name, { dependsOn: others.map((name) => ({ name })) });
const problem = (...containers: unknown[]) => assertThrows(() => podmanV0({ containers }, ""), FleetError).message;
const files = (count: number) => Array.from({ length: count }, (_, index) => ({ target: `/${index}`, content: "" }));

pure("podmanV0 keeps every setting of a container", () => {
  const containers = [STACK_CONTAINER, named("metrics", { files: files(FILES_MAX) })];
  assertEquals(podmanV0({ containers }, ""), { containers });
});

pure("podmanV0 names the field and the problem of a bad setting", () => {
  const volumes = [{ type: "named", source: "data", target: "/data" }];
  const cases: [object, string][] = [
    [{ aliases: ["db"] }, "aliases: need sharedNetwork"],
    [{ networkMode: "bridge", sharedNetwork: true }, "sharedNetwork: cannot be set with networkMode"],
    [{ networkMode: "host", sysctls: { "net.a": "1" } }, "sysctls: cannot be set with networkMode host"],
    [{ sysctls: { "kernel.a": "1" } }, "sysctls.kernel.a: is not a sysctl that begins with net."],
    [{ files: files(FILES_MAX + 1) }, "files: has 129 items, at most 128"],
    [{ files: [{ target: "/a" }] }, "files[0]: must have exactly one of content, base64 and gzip"],
    [
      { volumes: [{ type: "bind", source: "/a", target: "/a", uid: 1 }] },
      "volumes[0]: can have uid and gid only with type named",
    ],
    [
      { files: [{ target: "/a", content: "", mode: 644 }] },
      'files[0].mode: must be an octal mode in quotes, such as "0644", not a number',
    ],
    [{ volumes, tmpfs: [{ target: "/data" }] }, "tmpfs[0].target: is the target of another mount too"],
    [{ env: { A: "" }, deviceEnv: { A: { from: "id" } } }, "deviceEnv.A: is set by env too"],
    [
      { env: Object.fromEntries(files(128).map((_, index) => [`A${index}`, ""])), deviceEnv: { B: { from: "id" } } },
      "deviceEnv: makes 129 variables with env, at most 128",
    ],
    [
      { secrets: [{ name: "a" }], files: [{ target: "/run/secrets/a", content: "" }] },
      "secrets[0]: is mounted at /run/secrets/a, the target of another mount",
    ],
    [{ capabilities: { add: ["ALL"] } }, "capabilities.add[0]: is ALL, which would make the container privileged"],
    [{ ulimits: [{ name: "nofile", soft: 2, hard: 1 }] }, "ulimits[0].soft: is 2, at most hard: 1"],
    [{ secrets: [{ name: "a", env: "A", target: "/a" }] }, "secrets[0]: has both env and target"],
    [{ secrets: [{ name: "a", env: "A", uid: 0 }] }, "secrets[0]: has both env and uid"],
    [
      { secrets: [{ name: "a", env: "A" }, { name: "a", mode: "0400" }, { name: "a", target: "/a" }] },
      "secrets[2]: must have the same mode, uid and gid as the other mount of that secret",
    ],
    [{ dependsOn: [{ name: "x" }] }, "dependsOn[0].name: is x, which is no container of the deployment"],
    [{ dependsOn: [{ name: "app" }] }, "dependsOn: leads into a cycle, so these would never start: app"],
    [
      { dependsOn: [{ name: "db", condition: "healthy" }] },
      "dependsOn[0].condition: is healthy, but db has no healthCheck",
    ],
    [
      { dependsOn: [{ name: "db", condition: "completed" }] },
      "dependsOn[0].condition: is completed, so db needs restartPolicy no or on-failure",
    ],
  ];
  for (const [members, expected] of cases) {
    assertEquals(problem(named("app", members), named("db")), `containers[0].${expected}`);
  }
});

pure("the long stops along a chain of dependants add up to at most ten minutes", () => {
  const stops = (stopTimeoutSeconds: number, name: string, ...others: string[]) =>
    named(name, { stopTimeoutSeconds, dependsOn: others.map((name) => ({ name })) });
  const stack = (webSeconds: number) => [
    stops(200, "db"),
    stops(31, "cache"),
    stops(webSeconds, "web", "cache", "api"),
    stops(30, "api", "db"),
    stops(400, "worker", "db"),
    stops(600, "alone"),
  ];
  const shortChain = Array.from({ length: 30 }, (_, at) => stops(30, `c${at}`, ...at === 0 ? [] : [`c${at - 1}`]));
  for (const containers of [stack(399), stack(400), shortChain]) {
    assertEquals(podmanV0({ containers }, "").containers.length, containers.length);
  }
  assertEquals(
    problem(...stack(401)),
    "containers[2].stopTimeoutSeconds: makes 601 seconds along dependsOn (web 401, db 200), at most 600",
  );
});

pure("startOrder() puts a container after those that it depends on, and keeps the order otherwise", () => {
  const containers = [after("web", "api"), named("cache"), after("api", "db", "cache"), named("db"), named("log")];
  assertEquals(startOrder(containers).map(({ name }) => name), ["cache", "db", "api", "web", "log"]);
});
