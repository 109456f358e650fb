/** The programs of 0.3.0 never run a workload without its `init` or `checkout`. */
import { assertEquals, assertRejects } from "@std/assert";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { SEVENTH_RELEASE, testWithRelease } from "./kept_releases.ts";
import { IMAGE, MixedFleet, resource, until } from "./mixed_fleet.ts";

function shop(fields: object) {
  const containers = [{ name: "app", image: IMAGE, ...fields }];
  const spec = { allowedGroups: ["edge"], targetSelector: {}, soakSeconds: 0, podmanV0: { containers } };
  return resource("FleetDeployment", "shop", spec);
}

const CHECKOUT = { volumes: [{ type: "named", source: "site", target: "/site", checkout: {} }] };

testWithRelease("apply refuses a checkout while an earlier operator runs", async ({ programs }) => {
  await using mixed = await MixedFleet.start({ devices: {}, operator: programs["fleet-operator"] });
  await until("the operator's version", async () => /Operator: +\d/.test(await mixed.run("version")));
  await assertRejects(() => mixed.apply(shop(CHECKOUT)), Error, "too old for init and checkout");
}, { only: [SEVENTH_RELEASE] });

testWithRelease("an earlier agent keeps its containers when its deployment gets a checkout", async (release) => {
  const agent = { version: release.version, path: release.programs["fleet-agent"].path };
  await using mixed = await MixedFleet.start({ devices: { "device-1": { agent } } });
  await mixed.place();
  await mixed.apply(shop({}));
  await untilReported(mixed.fleet.bus, ["shop 1 ready", "web 1 ready"], "device-1");
  const [engine] = mixed.engines.values();
  const containers = engine?.all;
  await mixed.apply(shop(CHECKOUT));
  await until(
    "the refusal",
    async () => /too old|UnknownWorkload/.test(await mixed.run("describe", "deployment", "shop")),
  );
  assertEquals(engine?.all, containers);
}, { only: [SEVENTH_RELEASE] });
