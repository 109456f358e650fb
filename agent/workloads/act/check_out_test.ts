/** Checkouts in the changes and rollbacks of a device. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  crash,
  deploy,
  desire,
  reboot,
  runs,
  storyTest,
  until,
  view,
  withOld,
} from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { type Files, LINK, singleFileWith, SITE, siteWith } from "../../../testing/samples/checkout_samples.ts";
import { entryOf, ownerOf } from "../../../testing/samples/workload_samples.ts";
import { checkoutRequests } from "./check_out.ts";

/** A reader, which is created first, and a writer. */
function stack(tag: string, files: Files | undefined, more: Partial<WorkloadContainer> = {}): WorkloadContainer[] {
  return [
    app("proxy", "8", undefined, { volumes: [siteWith(files, { readOnly: true })], ...more }),
    app("editor", tag, undefined, { volumes: [siteWith(files)], user: "1000:70", ...more }),
  ];
}

const OLD = stack("1", { flows: "1", settings: "1" });
const NEW_FILES = { flows: "2", settings: "1", added: "2" };
const NEW = stack("2", NEW_FILES);
const EDITED = { flows: "edit", settings: "1" };

const siteOf = ({ engine }: WorkloadWorld) => engine.volumeFiles.volume(SITE);
const savedOf = (world: WorkloadWorld) => view(world)?.savedEdits?.map(({ copy }) => copy);

storyTest(
  "a release names the edit that it displaces, also to the next agent, and an undo restores it",
  async (world) => {
    assertEquals(siteOf(world).nodes.get("data/flows")?.owner, "1000:70");
    siteOf(world).write(EDITED);
    await deploy(world, NEW);
    assertEquals([siteOf(world).read(), savedOf(world)], [NEW_FILES, ["/.saved-edits/site/2/flows"]]);
    await world.end();
    world.begin();
    await until(world, "ready");
    assertEquals(savedOf(world), ["/.saved-edits/site/2/flows"]);
    await deploy(world, OLD);
    assertEquals([siteOf(world).read(), savedOf(world)], [EDITED, undefined]);
  },
  OLD,
);

const withSingleFile = (
  tag: string,
  content: string,
) => [app("app", tag, undefined, { volumes: [singleFileWith(content)] })];

storyTest(
  "a single file keeps its edit until a release changes it, and a failed release gives it back",
  async (world) => {
    await deploy(world, withSingleFile("1", "1"));
    siteOf(world).write({ state: "edit" });
    await deploy(world, withSingleFile("2", "1"));
    assertEquals(siteOf(world).read(), { state: "edit" });
    world.engine.broken.set("web-1.app_next", "no such file or directory");
    desire(world, withSingleFile("2", "2"));
    await until(world, "failed");
    assertEquals([runs(world), siteOf(world).read()], [["app 2"], { state: "edit" }]);
    world.engine.broken.clear();
    await deploy(world, withSingleFile("2", "3"));
    assertEquals([siteOf(world).read(), savedOf(world)?.length], [{ state: "3" }, 1]);
  },
  [app("app", "1", undefined, { restartPolicy: "on-failure" })],
);

storyTest("a link in the place of a single file fails the next release, which says why", async (world) => {
  siteOf(world).write({ state: LINK });
  desire(world, withSingleFile("2", "1"));
  await until(world, "failed");
  assertStringIncludes(JSON.stringify(view(world)), "state is not a regular file");
}, withSingleFile("1", "1"));

storyTest("no container runs while its files change", async (world) => {
  const running = new Set<string>();
  world.engine.volumeFiles.before = () => world.running().forEach((name) => running.add(name));
  await deploy(world, NEW);
  assertEquals([siteOf(world).read(), [...running]], [NEW_FILES, []]);
}, OLD);

for (const restartPolicy of ["always", "on-failure"] as const) {
  for (const [kind, old] of [["a checkout", { flows: "1", settings: "1" }], ["a plain volume", undefined]] as const) {
    storyTest(`a failed release gives containers with ${restartPolicy} the edits of ${kind} back`, async (world) => {
      siteOf(world).write(EDITED);
      world.engine.broken.set("web-1.editor_next", "no such file or directory");
      desire(world, stack("2", NEW_FILES, { restartPolicy }));
      await until(world, "failed");
      assertEquals([runs(world), siteOf(world).read(), savedOf(world)], [["editor 1", "proxy 8"], EDITED, undefined]);
    }, stack("1", old, { restartPolicy }));
  }
}

storyTest(
  "a rollback after crashes restores the edit, and a retry does not restore the crashed files",
  async (world) => {
    siteOf(world).write(EDITED);
    await deploy(world, NEW, { rollBack: true });
    siteOf(world).write({ flows: "torn" });
    await crash(world, "2");
    await until(world, "RolledBack");
    assertEquals([siteOf(world).read(), savedOf(world)], [EDITED, ["/.saved-edits/site/3/flows"]]);
    await deploy(world, NEW, { revision: 2 });
    assertEquals(siteOf(world).read(), NEW_FILES);
  },
  OLD,
);

storyTest("a release that finds no containers is no rollback, so an undo restores the edit", async (world) => {
  siteOf(world).write(EDITED);
  await world.end();
  for (const { id } of world.engine.all) {
    await world.engine.stop(id);
    await world.engine.remove(id);
  }
  desire(world, NEW);
  world.begin();
  await until(world, "ready");
  assertEquals(siteOf(world).read(), NEW_FILES);
  await deploy(world, OLD);
  assertEquals(siteOf(world).read(), EDITED);
}, OLD);

storyTest("the failed retries of a release that has crashed push out no edit of its time in service", async (world) => {
  await deploy(world, NEW, { rollBack: true });
  siteOf(world).write({ flows: "by a person" });
  await crash(world, "2");
  await until(world, "RolledBack");
  world.engine.broken.set("web-1.editor_next", "no such file or directory");
  let tries = 0;
  world.engine.after = () => {
    if (siteOf(world).read().flows === "2") siteOf(world).write({ flows: `try ${++tries}` });
  };
  for (const revision of [2, 3, 4]) {
    desire(world, NEW, { revision });
    await world.until("the try", () => tries === revision - 1 && siteOf(world).read().flows === "1");
    await until(world, "failed");
  }
  assertEquals(Object.values(siteOf(world).read("saved")), ["by a person", "try 1", "try 3"]);
}, OLD);

storyTest("once no container has the checkout, the status names the volume of the saved edits", async (world) => {
  siteOf(world).write(EDITED);
  await deploy(world, stack("2", undefined));
  const named = view(world)?.savedEdits?.map(({ copy, copyVolume }) => [copyVolume, copy]);
  assertEquals(named, [["site.saved-edits", "/2/flows"]]);
}, OLD);

storyTest("a release whose files do not fit is rolled back, and says why", async (world) => {
  siteOf(world).write(EDITED);
  world.engine.volumeFiles.isFull = () => true;
  desire(world, NEW);
  await until(world, "failed");
  assertStringIncludes(view(world)?.error ?? "", "Cannot check out site: no space left on device");
  assertEquals([runs(world), siteOf(world).read()], [["editor 1", "proxy 8"], EDITED]);
}, OLD);

for (const fails of [false, true]) {
  Deno.test(`a power cut anywhere in a release that ${fails ? "fails" : "works"} loses no edit`, async () => {
    let isCut = true;
    for (let cutAt = 0; isCut; cutAt++) {
      await withOld(async (world) => {
        const { engine } = world;
        siteOf(world).write(EDITED);
        if (fails) engine.broken.set("web-1.editor_next", "no such file or directory");
        let changes = 0;
        isCut = false;
        const count = () => {
          if (changes++ !== cutAt) return undefined;
          isCut = true;
          return new Promise<void>(() => {});
        };
        engine.after = count;
        engine.volumeFiles.before = count;
        desire(world, NEW);
        const { desiredState } = world;
        const outcome = fails ? "failed" : "ready";
        await world.until("the cut", () => isCut || view(world)?.generation === 2 && view(world)?.phase === outcome);
        if (isCut) {
          reboot(world);
          siteOf(world).powerCut(() => cutAt % 2 === 0);
          world.begin();
          await world.clock.advance(30_000);
          world.desire([...desiredState.entries.values()]);
          await until(world, outcome);
        }
        const expected = fails ? [["editor 1", "proxy 8"], EDITED, []] : [["editor 2", "proxy 8"], NEW_FILES, ["edit"]];
        const saved = Object.values(siteOf(world).read("saved")).filter((text) => text === "edit");
        assertEquals([runs(world), siteOf(world).read(), saved], expected, `cut at ${cutAt}`);
      }, OLD);
    }
  });
}

Deno.test("checkoutRequests() asks for the mount points that lie directly in a read-only checkout", () => {
  const wanted = app("proxy", "1", undefined, {
    volumes: [
      siteWith({}, { target: "/site/", readOnly: true }),
      { type: "bind", source: "/a", target: "/site/up" },
      singleFileWith("", { source: "single", target: "/site/state" }),
    ],
    files: ["/site/conf/own", "/site/up/inner", "/elsewhere"].map((target) => ({ target, content: "" })),
    secrets: [{ name: "key", target: "/site/key" }],
  });
  const slot = {
    key: "",
    owner: ownerOf(entryOf(1, [wanted]), wanted),
    wanted,
    state: { kind: "stale" },
    steps: [],
  } as const;
  assertEquals(checkoutRequests(slot).map(({ mountPoints }) => mountPoints), [[
    { path: "/up", isFolder: true },
    { path: "/conf/own", isFolder: false },
    { path: "/state", isFolder: false },
    { path: "/key", isFolder: false },
  ], []]);
});
