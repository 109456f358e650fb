import { assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { podmanV0 } from "../containers/podman_workload.ts";
import { entrySchemaOf, schemaNeededBy } from "./entry_schema.ts";

const APP = { name: "app", image: "localhost/app:1" };

pure("an entry requires the oldest agent that supports all its fields", () => {
  const schemaOf = (changes: Record<string, unknown>) =>
    entrySchemaOf(podmanV0({ containers: [{ ...APP, ...changes }] }, ""));
  for (const old of [{}, { env: { A: "1" } }, { limits: {} }, { secrets: [] }]) assertEquals(schemaOf(old), 1);
  for (
    const late of [{ limits: { memoryMiB: 64 } }, { healthCheck: { command: ["c"] } }, { secrets: [{ name: "s" }] }]
  ) {
    assertEquals(schemaOf(late), 2);
  }
  assertEquals(schemaOf({ healthCheck: { command: ["c"], restart: false } }), 2);
  assertEquals(schemaOf({ healthCheck: { command: ["c"], restart: true } }), 3);
  for (const unused of [{ files: [] }, { readOnlyRoot: false }, { capabilities: { add: [] } }, { sysctls: {} }]) {
    assertEquals(schemaOf(unused), 1);
  }
  for (
    const used of [{ sharedNetwork: true }, { secrets: [{ name: "s", target: "/s" }] }, {
      deviceEnv: { A: { from: "id" } },
    }]
  ) {
    assertEquals(schemaOf(used), 4);
  }
  assertEquals(schemaOf({ secrets: [{ name: "s", mode: "444", uid: 0, gid: 0 }] }), 2);
  for (
    const used of [
      ...[{ mode: "0400" }, { uid: 1 }, { gid: 1 }].map((access) => ({ secrets: [{ name: "s", ...access }] })),
      { devices: [{ source: "/dev/serial/by-path/usb-0:1:1.0" }] },
      { volumes: [{ type: "named", source: "a", target: "/a", uid: 0 }] },
      { files: [{ target: "/a", gzip: "AAAA" }] },
      { devices: [{ source: "/dev/ttyS0", target: "/dev/a:b" }] },
    ]
  ) {
    assertEquals(schemaOf(used), 5);
  }
  assertEquals([0, 30, 31, 600].map((stopTimeoutSeconds) => schemaOf({ stopTimeoutSeconds })), [1, 1, 7, 7]);
  assertEquals([schemaOf({ init: false }), schemaOf({ init: true })], [1, 6]);
  for (const checkout of [{}, { files: [] }, { packedFiles: "AAAA" }, { files: [{ target: "/a", content: "" }] }]) {
    assertEquals(schemaOf({ volumes: [{ type: "named", source: "a", target: "/a", checkout }] }), 6);
    assertEquals(schemaOf({ volumes: [{ type: "named", source: "a", target: "/a", checkout, file: "/a" }] }), 7);
  }
});

pure("a workload needs the highest schema of its containers, in any order", () => {
  const containers = [APP, { ...APP, hostname: "a" }, { ...APP, limits: { memoryMiB: 64 } }];
  assertEquals([entrySchemaOf({ containers }), entrySchemaOf({ containers: containers.toReversed() })], [4, 4]);
});

pure("an entry needs schema 4 for its values, and no schema for what an agent may ignore", () => {
  const entry = { podmanV0: { containers: [APP] }, revision: 2, rollBack: true, logins: { localhost: "0a" } };
  assertEquals(schemaNeededBy(entry), 1);
  assertEquals(schemaNeededBy({ ...entry, values: { labels: { site: "lab" } } }), 4);
  assertEquals(schemaNeededBy({ ...entry, values: { secrets: { key: "0a" } } }), 4);
});
