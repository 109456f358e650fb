import { assertEquals } from "@std/assert";
import { BUILDS, specOf, usualSoak } from "./changes.ts";
import { World } from "./world.ts";

const TRAITS = { build: BUILDS[0], installS: 30 };

for (
  const { what, early, labels, name, revision, starting } of [
    { what: "a retry whose canaries", early: 2, labels: { canary: "true" }, name: "agent", revision: 2, starting: 10 },
    { what: "a release whose canaries", early: 2, labels: { canary: "true" }, name: "all", revision: 1, starting: 8 },
    { what: "a release whose first devices", early: 10, labels: {}, name: "all", revision: 1, starting: 3 },
  ]
) {
  Deno.test(`the preview of ${what} have long run the version counts the wave that starts at once`, async () => {
    await using world = new World(100);
    for (let index = 0; index < 24; index++) {
      await world.add(`d${index}`, TRAITS, index < early ? { ring: "early", ...labels } : {});
    }
    await world.startOperator();
    await world.run(35);
    const spec = { ...specOf("release", 1), ...usualSoak("release"), allowedGroups: ["edge"], targetSelector: {} };
    const targetSelector = { matchLabels: { ring: "early" } };
    await world.command("apply -f -", await world.edited("release", { ...spec, targetSelector }));
    await world.run(180);

    const wider = [{ kind: "AgentRelease", metadata: { name }, spec: { ...spec, revision, priority: 1 } }];
    const { impact } = JSON.parse(await world.command("apply -f - --dry-run -o json", wider));
    let started = 0;
    world.onStart = () => started++;
    await world.command("apply -f -", wider);
    await world.run(15);
    assertEquals({ predicted: impact.rollouts[0].wave, started }, { predicted: starting, started: starting });
  });
}
