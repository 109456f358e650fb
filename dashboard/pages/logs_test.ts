import { assertEquals } from "@std/assert";
import { logsPage } from "./logs.ts";

Deno.test("the page of a log asks for at most 10,000 lines", async () => {
  const device = { name: "a", hostName: undefined, containers: [] };
  const asked: string[] = [];
  for (const query of ["since=1d", "tail=9999", "tail=10000", "tail=10001", "tail=all"]) {
    await logsPage(device, { url: new URL(`http://localhost/?${query}`), canAct: true }, ({ argv }) => {
      asked.push(...argv.filter((word) => word.startsWith("--tail")));
      return Promise.resolve({ ok: true, output: "", notes: "", text: "" });
    });
  }
  assertEquals(asked, [200, 9_999, 10_000, 10_000, 10_000].map((lines) => `--tail=${lines}`));
});
