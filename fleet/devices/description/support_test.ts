import { assertEquals } from "@std/assert";
import { supportField } from "./support.ts";

Deno.test("a device's description says what remote access is allowed, or why none is", () => {
  const nothing = { exec: false, ports: [] };
  const reports = [undefined, nothing, { exec: true, ports: [22, 80] }, { ...nothing, problem: "support.json" }];
  assertEquals(reports.map((report) => supportField(report)[1]), [
    undefined,
    "none",
    "exec, port 22, port 80",
    { text: "none, until root corrects support.json", tone: "bad" },
  ]);
});
