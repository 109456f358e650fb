import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { RESOURCE_KINDS } from "../../../contracts/resources/resource.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

async function explain(words: string) {
  const resolveConnection = () => Promise.reject(new Error("explain must not connect"));
  return await runLine(await MemoryFleet.open(), `explain ${words}`, { resolveConnection });
}

Deno.test("explain shows a field's type, meaning, limits and default", async () => {
  assertEquals(await explain("release.spec.priority"), {
    code: EXIT.ok,
    err: "",
    out: `KIND:     AgentRelease
VERSION:  fleet.nationtech.io/v1alpha1
FIELD:    spec.priority <integer>

DESCRIPTION:
    If several releases target a device, the highest priority wins. In a tie, none does.
    From -1000000 to 1000000. Default 0.
`,
  });
});

Deno.test("explain lists the fields of a list's items, and ignores indexes", async () => {
  const { out } = await explain("deploy.spec.podmanV0.containers[0]");
  for (const part of ["  image <string> -required-\n", "  env <map[string]string>\n", "missing, always, never."]) {
    assertStringIncludes(out, part);
  }
  assert(out.split("\n").every((line) => line.length <= 100));
});

Deno.test("explain --recursive shows every kind as a tree", async () => {
  for (const kind of RESOURCE_KINDS) {
    const { out } = await explain(`${kind} --recursive`);
    assertStringIncludes(out, "\n    conditions <[]Object>\n      type <string> -required-\n");
  }
});

Deno.test("explain names what it cannot find", async () => {
  const messages = {
    "relase.spec": "did you mean release?",
    "release.spec.pasued": 'release.spec has no field "pasued"; did you mean paused?',
    "task.constructor": 'task has no field "constructor"; its fields are apiVersion, kind, metadata, spec, status',
    "device.spec.groups.name": 'device.spec.groups has no field "name"\n',
    "device/pump-1": "use 'fleetctl describe'",
  };
  for (const [words, message] of Object.entries(messages)) {
    const { code, err } = await explain(words);
    assertEquals(code, EXIT.usage);
    assertStringIncludes(err, message);
  }
});
