import { assertEquals, assertStringIncludes } from "@std/assert";
import { LABELS_MAX } from "../../../contracts/core/limits.ts";
import { isIntermittent } from "../../../fleet/liveness/intermittent.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { EXIT } from "../../errors.ts";

async function sampleFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  await fleet.device("d2", ["edge"], sampleDeviceStatus(), { site: "lab" });
  await fleet.release("r", { targetSelector: { matchLabels: { site: "hall" } } });
  return fleet;
}

const pairs = (count: number) => Array.from({ length: count }, (_, index) => `l${index}=v`).join(" ");

Deno.test("label adds, changes, removes and lists labels", async () => {
  const fleet = await sampleFleet();
  await fleet.store.create("TaskRun", { name: "t", labels: {}, spec: runSpec() });
  const steps = {
    "devices --all site=lab": "device/d1 labeled\ndevice/d2 not labeled\n",
    "device/d1 site=hall example.com/empty= --overwrite": "device/d1 labeled\n",
    "devices -l site=lab site-": "device/d2 unlabeled\n",
    "device d1 --list": "device-id=d1\nsite=hall\nexample.com/empty=\n",
    [`device d2 ${pairs(LABELS_MAX - 1)}`]: "device/d2 labeled\n",
    "task t ticket=7": "taskrun/t labeled\n",
    "release r team=ops": "agentrelease/r labeled\n",
    "tasks --all --list": "taskrun/t ticket=7\n",
  };
  for (const [line, out] of Object.entries(steps)) {
    assertEquals(await runLine(fleet, `label ${line}`), { code: 0, out, err: "" }, line);
  }
});

Deno.test("label changes nothing in a dry run, or if it refuses any resource", async () => {
  const fleet = await sampleFleet();
  const before = await fleet.store.list("Device");
  const cases = [
    ["device d1 site=hall --dry-run", EXIT.ok, "start an upgrade on 1 device"],
    ["devices --all site=hall", EXIT.conflict, "device/d2: it has site=lab; pass --overwrite"],
    [`devices --all ${pairs(LABELS_MAX - 1)}`, EXIT.usage, "device/d2: metadata.labels"],
    ["device d1 d3 a=b", EXIT.notFound, '"d3" not found'],
    ["devices -l site=moon a=b", EXIT.notFound, "No device matches"],
    ["devices a=b", EXIT.usage, "give either names"],
    ["device d1", EXIT.usage, "LABEL=VALUE"],
    ["device d1 a=b a-", EXIT.usage, "given twice"],
    ["device d1 a=b!", EXIT.usage, "not a label value"],
    ["device d1 device-id-", EXIT.usage, "cannot be changed"],
  ] as const;
  for (const [line, expected, text] of cases) {
    const { code, out, err } = await runLine(fleet, `label ${line}`);
    assertStringIncludes(out + err, text);
    assertEquals(code, expected, line);
  }
  assertEquals(await fleet.store.list("Device"), before);
});

Deno.test("simultaneous label commands keep each other's labels", async () => {
  const fleet = await sampleFleet();
  await Promise.all(["a", "b"].map((label) => runLine(fleet, `label device d1 ${label}=1`)));
  assertEquals((await fleet.store.get("Device", "d1"))?.metadata.labels, { "device-id": "d1", a: "1", b: "1" });
});

Deno.test("the intermittent label works in its usual spellings, and label warns of any other", async () => {
  const cases = [
    ...["true", "True", "yes", "ON", "1"].map((value) => [`intermittent=${value}`, true, false] as const),
    ...["intermittent=false", "intermittent=No"].map((pair) => [pair, false, false] as const),
    ...["intermittent=", "intermittent=ture", "Intermittent=true"].map((pair) => [pair, false, true] as const),
  ];
  for (const [pair, works, warns] of cases) {
    const fleet = await sampleFleet();
    const { code, err } = await runLine(fleet, `label device d1 ${pair}`);
    const device = await fleet.store.get("Device", "d1");
    const warning = `fleetctl: warning: ${pair} does not mark a device as intermittent; write intermittent=true\n`;
    assertEquals([code, isIntermittent(device?.metadata ?? {}), err], [0, works, warns ? warning : ""], pair);
  }
});

Deno.test("describe says why the intermittent label of a silent device has no effect", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ liveness: "Stale" }), { intermittent: "van" });
  assertStringIncludes((await runLine(fleet, "describe device d1")).out, "intermittent=van does not mark a device");
});
