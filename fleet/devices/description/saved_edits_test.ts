import { assertEquals } from "@std/assert";
import type { DeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { siteWith } from "../../../testing/samples/checkout_samples.ts";
import { deploymentFailed } from "../../../testing/samples/deployment_documents.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { savedEditsSection } from "./saved_edits.ts";

Deno.test("a device's description lists its saved edits, and fetches one from a container that keeps running", () => {
  const savedAt = "2026-11-30T07:30:00.000Z";
  const savedEdits = [{ volume: "site", path: "/my flows", copy: "/.saved-edits/site/2/my flows", savedAt }];
  const plain = { ...deploymentFailed, name: "shop" } as DeploymentStatus;
  const mounting = { image: "localhost/a:1", volumes: [siteWith({})] };
  const containers = [{ name: "job", restartPolicy: "no" as const, ...mounting }, { name: "editor", ...mounting }];
  const shop = deployment({ name: "shop", podmanV0: { containers } });
  const shown = (...statuses: DeploymentStatus[]) =>
    savedEditsSection("till-1", statuses, [shop], Date.parse(savedAt) + 60_000)
      .flatMap((block) => "blocks" in block ? block.blocks : [])
      .flatMap((block) => [..."rows" in block ? block.rows.flat() : [], ..."lines" in block ? block.lines : []]);
  assertEquals(shown(plain), []);
  assertEquals(shown({ ...plain, savedEdits, moreSavedEdits: 2 }), [
    "shop",
    "/.saved-edits/site/2/my flows",
    "60s",
    "The same folders hold 2 older edits.",
    "To fetch one: fleetctl exec till-1 shop/editor -- cat '/.saved-edits/site/2/my flows'",
  ]);
  const unmounted = { volume: "site", path: "/flows", copy: "/2/flows", copyVolume: "site.saved-edits", savedAt };
  assertEquals(shown({ ...plain, savedEdits: [unmounted] }), [
    "shop",
    "site.saved-edits:/2/flows",
    "60s",
    "To read site.saved-edits, mount that volume in a rescue deployment.",
  ]);
});
