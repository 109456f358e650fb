import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUILDS } from "./changes.ts";
import { stackSpec } from "./stack.ts";
import { GROUP } from "./truth.ts";
import { World } from "./world.ts";

Deno.test("an old job that fails to run again shows in status, although the undo is Ready", async () => {
  await using world = new World(1);
  await world.add("till", { build: BUILDS[0], installS: 5 });
  await world.run(35);
  await world.startOperator();
  await world.setSecret(GROUP, "first");
  const release = async (content: number) => {
    const spec = stackSpec({ hasVolume: true, warmUpS: 0 }, { db: 1, migrate: content, app: 1 });
    await world.command("apply -f -", await world.edited("deployment", { ...spec, soakSeconds: 0 }));
    await world.run(60);
  };
  const codes = async () => (await world.status()).findings.map(({ code, urgent }) => [code, urgent]);
  await release(2);
  for (const content of [2, 3]) world.flaws.set(content, { symptom: "neverStarts", afterS: 0 });
  await release(3);
  await world.command("deployment undo web");
  await world.run(30);
  await world.command("wait deployment/web --for condition=Ready --timeout 0");
  assertEquals(await codes(), [["RerunFailed", false]]);
  assertStringIncludes(await world.command("deployment devices web"), "migrate: the previous job failed to run again");

  await release(4);
  assertEquals(await codes(), []);
});
