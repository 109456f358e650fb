/**
 * What every source of groups does, and what one does beyond it that is read from the broker.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { DEVICE_GROUPS_MAX_BYTES, GROUPS_MAX } from "../../contracts/core/limits.ts";
import { createLogger } from "../../lib/log.ts";
import { BucketGroupSource, deviceSpecGroups } from "../../operator/cache/group_source.ts";
import { bytes } from "../../testing/bytes.ts";
import type { BusSubject } from "../../testing/conformance/bus_subject.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { documentOf, followed, GroupsSubject } from "./group_source_subject.ts";

/**
 * Registers the suite.
 *
 * @param adapter Name of the bus, for the tests' names
 * @param open Makes an empty broker
 */
export function testGroupSources(adapter: string, open: () => Promise<BusSubject>): void {
  const test = (name: string, body: (world: GroupsSubject) => Promise<void>) =>
    Deno.test(`groups, ${adapter}: ${name}`, async () => {
      const bus = await open();
      try {
        await bus.bus.ensureBuckets(BUCKET_SPECS, 10, 1);
        await body(await GroupsSubject.open(bus));
      } finally {
        await bus.close();
      }
    });
  testBothSources(test);
  testWhatIsNotKnown(test);
  testMalformed(test);
  testLoss(test);
}

type RegisterTest = (name: string, body: (world: GroupsSubject) => Promise<void>) => void;

function testBothSources(test: RegisterTest): void {
  for (const kind of ["device-spec", "bucket"] as const) {
    const make = (world: GroupsSubject) =>
      kind === "bucket" ? new BucketGroupSource({ bus: world.bus, log: world.log }) : deviceSpecGroups;

    test(`${kind} gives a retired device no groups`, async (world) => {
      await world.setGroups(kind, "d1", ["edge"]);
      const device = await world.device("d1");
      const retired = { ...device, spec: { ...device.spec, retired: { at: device.metadata.creationTimestamp } } };
      await followed(make(world), async ({ source }) => {
        assertEquals([await source.groupsOf(retired), await (await source.read()).groupsOf(retired)], [[], []]);
      });
    });

    test(`${kind} reports a device's groups, and later changes to them`, async (world) => {
      await world.setGroups(kind, "d1", ["edge", "site:b/2"]);
      await followed(make(world), async ({ source }) => {
        assertEquals(await source.groupsOf(await world.device("d1")), ["edge", "site:b/2"]);
        for (const groups of [["lab"], [], Array.from({ length: GROUPS_MAX }, (_, index) => `g${index}`)]) {
          await world.setGroups(kind, "d1", groups);
          const expected = groups.join();
          await waitUntil(
            expected,
            async () => (await source.groupsOf(await world.device("d1"))).join() === expected,
          );
        }
      });
    });

    test(`${kind} reads the current state, whatever it has followed so far`, async (world) => {
      const source = make(world);
      await world.setGroups(kind, "d1", ["edge"]);
      await world.setGroups(kind, "d2", ["lab"]);
      // Nobody follows it: what it has been told of is nothing.
      for (const ids of [undefined, ["d1"]]) {
        await world.setGroups(kind, "d1", ["edge"]);
        assertEquals(await (await source.read(ids)).groupsOf(await world.device("d1")), ["edge"]);
        await world.setGroups(kind, "d1", []);
        assertEquals(await (await source.read(ids)).groupsOf(await world.device("d1")), []);
      }
      const whole = await source.read();
      assertEquals(await whole.groupsOf(await world.device("d2")), ["lab"]);
      assertEquals(await whole.groupsOf(await world.device("d3")), []);
    });

    test(`${kind} gives an unassigned device no groups`, async (world) => {
      await followed(make(world), async ({ source }) => {
        assertEquals(await source.groupsOf(await world.device("d1")), []);
      });
    });

    test(`${kind} does not notify a listener that has unsubscribed`, async (world) => {
      await followed(make(world), async ({ source, told }) => {
        await source.groupsOf(await world.device("d1"));
        const other: string[] = [];
        const end = source.onChange((id) => other.push(id));
        end();
        await world.setGroups(kind, "d1", ["edge"]);
        await waitUntil("the change", async () => (await source.groupsOf(await world.device("d1"))).length === 1);
        assertEquals(other, []);
        // A change of the resource is seen as such.
        assertEquals(told, kind === "bucket" ? ["d1"] : []);
      });
    });
  }
}

async function codeOf(source: BucketGroupSource, world: GroupsSubject, id = "d1"): Promise<string> {
  const device = await world.device(id);
  const error = await assertRejects(() => source.groupsOf(device), FleetError);
  return `${error.code} ${error.retry}`;
}

function testWhatIsNotKnown(test: RegisterTest): void {
  test("a lookup fails until the bucket is read, and the device is then reported", async (world) => {
    await world.setGroups("bucket", "d1", ["edge"]);
    const source = new BucketGroupSource({ bus: world.bus, log: world.log, catchUpMs: 0 });
    assertEquals(await codeOf(source, world), "E_GROUPS_NOT_READ transient");
    assertEquals(await codeOf(source, world, "d2"), "E_GROUPS_NOT_READ transient");
    await followed(source, async ({ told }) => {
      await waitUntil("the news", () => told.length === 2);
      assertEquals(told.sort(), ["d1", "d2"]);
      assertEquals(await source.groupsOf(await world.device("d1")), ["edge"]);
      assertEquals(await source.groupsOf(await world.device("d2")), []);
    });
  });

  test("a lookup fails for as long as the bucket is missing", async (world) => {
    await world.deleteBucket(BUCKETS.deviceGroups);
    const source = new BucketGroupSource({ bus: world.bus, log: world.log, catchUpMs: 50 });
    await followed(source, async () => {
      assertEquals(await codeOf(source, world), "E_GROUPS_NOT_READ transient");
      await waitUntil("the log", () => world.lines.some((line) => line.includes("E_BUS_NO_BUCKET")));
      await world.bus.ensureBuckets(BUCKET_SPECS, 10, 1);
      await world.setGroups("bucket", "d1", ["edge"]);
      const device = await world.device("d1");
      await waitUntil("the groups", async () => (await source.groupsOf(device).catch(() => [])).join() === "edge");
    });
  });

  test("shutdown ends a pending wait", async (world) => {
    const silent = { bucket: () => new Promise<never>(() => {}), onStatus: () => () => {} };
    const source = new BucketGroupSource({ bus: silent, log: world.log, catchUpMs: 60_000 });
    const ending = new AbortController();
    void source.run(ending.signal);
    const device = await world.device("d1");
    const asked = assertRejects(() => source.groupsOf(device), FleetError);
    ending.abort();
    assertEquals((await asked).code, "E_GROUPS_NOT_READ");
  });
}

const MALFORMED: Readonly<Record<string, string>> = {
  "no JSON": "{",
  "another schema": '{"schema":2,"groups":["edge"]}',
  "no groups": '{"schema":1}',
  "a member that is not known": '{"schema":1,"groups":["edge"],"until":"2027-01-01"}',
  "a group that is none": '{"schema":1,"groups":["edge "]}',
  "too many groups": JSON.stringify({ schema: 1, groups: Array(GROUPS_MAX + 1).fill("edge") }),
};

function testMalformed(test: RegisterTest): void {
  test("an unreadable document blocks only its own device, and is reported once", async (world) => {
    await world.setGroups("bucket", "d2", ["edge"]);
    const log = createLogger({ sink: (line) => world.lines.push(line), format: "json" });
    await followed(new BucketGroupSource({ bus: world.bus, log }), async ({ source, told }) => {
      for (const [what, document] of Object.entries(MALFORMED)) {
        await world.setGroups("bucket", "d1", ["edge"]);
        const device = await world.device("d1");
        await waitUntil("the groups", async () => (await source.groupsOf(device).catch(() => [])).length === 1);
        await world.put("d1", bytes(document));
        const error = await waitUntil(what, () => source.groupsOf(device).then(() => null, (error) => error));
        assert(error instanceof FleetError);
        assertEquals([error.code, error.retry], ["E_GROUPS_MALFORMED", "permanent"], what);
        assertEquals(await source.groupsOf(await world.device("d2")), ["edge"], what);
        const problem = error.message.slice(error.message.indexOf(": ") + 2);
        const lines = () => world.lines.map((line) => JSON.parse(line)).filter((line) => line.problem === problem);
        assertEquals(lines().length, 1, `${what}: ${problem}`);
        for (const answers of [source, await source.read(), await source.read(["d1"])]) {
          assertEquals((await assertRejects(() => answers.groupsOf(device), FleetError)).code, "E_GROUPS_MALFORMED");
        }
        assertEquals(lines().length, 1, what);
      }
      assert(told.includes("d1"));
      await world.delete("d1");
      const device = await world.device("d1");
      await waitUntil("none", async () => (await source.groupsOf(device).catch(() => ["held"])).length === 0);
    });
  });

  for (const extra of [-1, 0, 1]) {
    const sizeBytes = DEVICE_GROUPS_MAX_BYTES + extra;
    test(`the size limit is applied to a document of ${sizeBytes} bytes`, async (world) => {
      const source = new BucketGroupSource({ bus: world.bus, log: world.log });
      await followed(source, async () => {
        const written = world.put("d1", documentOf(["edge"], sizeBytes));
        // The memory bus has the document's bound itself, where the server has room for headers.
        const isWritten = await written.then(() => true, () => false);
        const device = await world.device("d1");
        if (!isWritten) return assertEquals(extra, 1);
        await waitUntil("the document", () => source.groupsOf(device).then((groups) => groups.length > 0, () => true));
        if (extra > 0) assertEquals(await codeOf(source, world), "E_GROUPS_MALFORMED permanent");
        else assertEquals(await source.groupsOf(device), ["edge"]);
      });
    });
  }
}

function testLoss(test: RegisterTest): void {
  test("an outage gives an error, never stale groups, and changes are reported afterwards", async (world) => {
    await world.setGroups("bucket", "d1", ["edge"]);
    await world.setGroups("bucket", "d2", ["edge"]);
    const [d1, d2] = [await world.device("d1"), await world.device("d2")];
    await followed(new BucketGroupSource({ bus: world.bus, log: world.log }), async ({ source, told }) => {
      assertEquals(await source.groupsOf(d1), ["edge"]);
      told.length = 0;
      await world.beginOutage();
      const error = await waitUntil("the error", () => source.groupsOf(d1).then(() => null, (error) => error));
      assertEquals((error as FleetError).code, "E_GROUPS_NOT_READ");
      await world.endOutage();
      // Waits until it is read again, and reports the failed lookups.
      assertEquals(await source.groupsOf(d1), ["edge"]);
      assertEquals(await source.groupsOf(d2), ["edge"]);
      assertEquals(told, ["d1"]);
    });
  });

  test("a deleted key differs from a missing one, also if it was deleted before the start", async (world) => {
    for (const id of ["d1", "d2"]) await world.setGroups("bucket", id, ["edge"]);
    await world.delete("d1");
    const d2 = await world.device("d2");
    const source = new BucketGroupSource({ bus: world.bus, log: world.log });
    await followed(source, async () => {
      assertEquals(await source.groupsOf(d2), ["edge"]);
      await world.delete("d2");
      await waitUntil("the deletion", async () => (await source.groupsOf(d2)).length === 0);
      assertEquals(["d1", "d2", "d3"].filter((id) => source.isMissing(id)), ["d3"]);
    });
  });

  test("a lost bucket is an error, and a recreated one is read afresh", async (world) => {
    await world.setGroups("bucket", "d1", ["edge"]);
    await world.setGroups("bucket", "d2", ["edge"]);
    const [d1, d2] = [await world.device("d1"), await world.device("d2")];
    const source = new BucketGroupSource({ bus: world.bus, log: world.log, catchUpMs: 1_000 });
    await followed(source, async ({ told }) => {
      assertEquals(await waitUntil("the first read", () => source.groupsOf(d2).catch(() => null)), ["edge"]);
      told.length = 0;
      await world.deleteBucket(BUCKETS.deviceGroups);
      await waitUntil("the error", () => source.groupsOf(d1).then(() => false, () => true));
      await world.bus.ensureBuckets(BUCKET_SPECS, 10, 1);
      await world.setGroups("bucket", "d1", ["lab"]);
      await waitUntil("the groups", async () => (await source.groupsOf(d1).catch(() => [])).join() === "lab");
      assertEquals([await source.groupsOf(d2), source.isMissing("d2")], [[], true]);
      assert(told.includes("d1") && told.includes("d2"), told.join());
    });
  });
}
