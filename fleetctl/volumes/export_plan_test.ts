import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { ARCHIVE_VOLUMES_MAX } from "../../contracts/support/volume_archive.ts";
import { exportRequest, killedWriters, type Manifest } from "./export_plan.ts";

function mounting(...names: string[]): Manifest {
  return names.map((source) => ({ name: "app", volumes: [{ type: "named", source, target: "/data" }] }));
}

Deno.test("a request declares each named volume of the manifest once, and no other volume", () => {
  assertEquals(exportRequest("web", [], mounting("a", "b", "a")), { deployment: "web", declared: ["a", "b"] });
  assertEquals(exportRequest("web", ["b", "typo", "b"], mounting("a", "b")), {
    deployment: "web",
    only: ["b", "typo"],
    declared: ["b"],
  });
  assertEquals(exportRequest("web", [], undefined), { deployment: "web", declared: [] });
});

Deno.test("a deployment with too many volumes for one archive can be exported in parts", () => {
  const names = Array.from({ length: ARCHIVE_VOLUMES_MAX + 1 }, (_, index) => `v${index}`);
  assertEquals(exportRequest("web", [], mounting(...names.slice(1))).declared.length, ARCHIVE_VOLUMES_MAX);
  assertThrows(() => exportRequest("web", [], mounting(...names)), FleetError, "choose some with --volume");
  assertEquals(exportRequest("web", ["v1"], mounting(...names)).declared, ["v1"]);
});

Deno.test("of the containers that were killed at a removal, those count that may have written to an exported volume", () => {
  const volume = (source: string, readOnly: boolean) => ({ type: "named" as const, source, target: "/data", readOnly });
  const manifest = [
    { name: "db", volumes: [volume("rows", false)] },
    { name: "report", volumes: [volume("rows", true)] },
    { name: "cache", volumes: [volume("keys", false)] },
    { name: "proxy" },
  ];
  const killed = ["db", "report", "cache", "proxy", "renamed"];
  const plan = { volumes: ["rows"], leftOut: [], unused: [], jobs: [] };
  assertEquals(killedWriters(killed, plan, manifest), ["db", "renamed"]);
  assertEquals(killedWriters(killed, plan, undefined), killed);
  // A device that runs the deployment has chosen by the version that it runs.
  assertEquals(killedWriters(["cache"], { ...plan, deployment: "web" }, manifest), ["cache"]);
});
