import { assertEquals, assertStringIncludes } from "@std/assert";
import { parseLine } from "../testing/fleetctl/memory_fleetctl.ts";

Deno.test("kubectl's commands are usage errors that name ours", async () => {
  const cases = {
    "rollout status deployment/web": "'fleetctl deployment status web'",
    "rollout undo release agent --to-revision=2": "'fleetctl release undo agent'",
    "-n shop rollout history deployment web": "'fleetctl deployment history web'",
    "diff -f a.yaml": "'fleetctl apply -f FILE --dry-run'",
    "list devices": "'fleetctl get devices'",
    "cordon d1": "'fleetctl device hold d1 --reason TEXT'",
    "task status patch-june": "'fleetctl describe task patch-june'",
    "schedule status -o json": "'fleetctl describe schedule NAME'",
    "device status d1": "'fleetctl describe device d1'",
    "get secrets": "'fleetctl secret list'",
    "get tokens": "'fleetctl token list'",
    "get devices --version 2.1.0": "--agent-version",
    "release create agent --version 2.1.0": "goes with no command",
  };
  for (const [line, advice] of Object.entries(cases)) {
    const { kind, text } = await parseLine(line);
    assertEquals(kind, "usage", line);
    assertStringIncludes(text, advice);
  }
  assertEquals(await parseLine("-n demo --version"), { kind: "text", text: "1.2.3\n" });
});
