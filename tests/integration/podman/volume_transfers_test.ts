/** Transfers of volumes on a real Podman: their conformance suite, unusual files, bad archives and interrupted swaps. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import scriptSource from "../../../agent/podman/transfer/transfer.sh" with { type: "text" };
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { releaseOf, SITE } from "../../../testing/samples/checkout_samples.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import {
  archiveOf,
  exportOf,
  importOf,
  stage,
  stageUndo,
  TRANSFER_SUITE,
  type TransferWorld,
} from "../../conformance/volume_transfers.ts";
import { filesIn } from "./files_in.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

/** Commands that turn the unpacked archive `x` into a bad `bad.tar`, and the refusal of that archive. */
const BAD_ARCHIVES = [
  ["tar -cf bad.tar -C x harmony-fleet.json db/_data", "the archive is cut off"],
  ["touch x/db/fleet-copied; pack", "the archive has db/fleet-copied, which is in none of its volumes"],
  ["mkdir -p x/other/_data; pack", "the archive has other,"],
  ["rm -r x/db/_data; ln -s /usr x/db/_data; pack", "the archive lacks the folder db/_data"],
  ["pack -P --transform 's,rows,../../../escaped,'", "contains '..'"],
  ["pack -P --transform 's,db/_data/rows,/file/escaped,'", "the archive has file,"],
  ["ln -s /file x/db/_data/a; pack --sort=name --transform 's,rows,a/escaped,'", "db/_data/a/escaped: Cannot open"],
  ["echo '{}' >x/harmony-fleet.json; pack", "harmony-fleet.json is damaged"],
] as const;

function realWorld(service: PodmanService) {
  const volumes = `${service.directory}/root/volumes`;
  const newEngine = () => new PodmanEngine(service.socket, { transferFolder: `${service.directory}/transfer` });
  const engine = newEngine();
  const world: TransferWorld = {
    engine,
    write: async (volume, files) => {
      if (!existsSync(`${volumes}/${volume}`)) await service.podman("volume", "create", volume);
      for (const [name, text] of Object.entries(files)) {
        const path = `${volumes}/${volume}/_data/${name}`;
        await Deno.mkdir(dirname(path), { recursive: true });
        await Deno.writeTextFile(path, text);
      }
    },
    read: async (volume) => filesIn(`${volumes}/${volume}/_data`),
    startWith: async (source) => {
      const fields = { name: "user", image: service.image, command: ["/bin/sleep", "600"], user: "998:998" };
      const content = containerContent({ ...fields, volumes: [{ type: "named", source, target: "/data" }] });
      const id = await engine.create({ ...content, name: "user" });
      await engine.start(id);
      return id;
    },
  };
  return { ...world, newEngine, volumes };
}

type RealWorld = ReturnType<typeof realWorld>;

/** Runs the script's swap, but ends it before its `mv` number `fatal`. Returns whether it got that far. */
async function interruptedSwap({ volumes }: RealWorld, fatal: number): Promise<boolean> {
  const mv = `mv() { moves=$((\${moves:-0} + 1)); [ $moves != ${fatal} ] || exit 1; command mv "$@"; }; sync() { :; }`;
  const script = scriptSource.replaceAll("/file", volumes).replaceAll("/exchange/error", "/dev/null");
  const { success } = await new Deno.Command("sh", { args: ["-c", `${mv}\n${script}`, "sh", "swap"] }).output();
  return !success;
}

Deno.test({
  name: `Podman exports and imports volumes${skipped}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const step = (name: string, run: (world: RealWorld) => Promise<void>) =>
      t.step(`Podman: ${name}`, () => run(realWorld(service)).finally(() => service.reset()));
    const sh = (cwd: string, script: string) => runProgram("sh", ["-euc", script], { cwd });

    for (const { name, run } of TRANSFER_SUITE) await step(name, run);

    await step("owners, modes, links and holes reach a new volume, and outlast its first mount", async (world) => {
      const { engine: { transfers }, volumes } = world;
      const describe = () => sh(`${volumes}/db/_data`, "find . -printf '%p %y %U:%G %m %n %l %b\\n' | sort");
      await world.write("db", { "Müller's/-a b": "1" });
      await sh(
        `${volumes}/db/_data`,
        `touch secret; ln secret same; ln -s /etc/passwd out; mkfifo pipe; truncate -s 1G holes
        chown -hR 70:71 .; chmod 4750 secret; chmod 700 .`,
      );
      const before = await describe();
      const archive = await exportOf(transfers, ["db"]);
      await service.podman("volume", "rm", "db");
      await importOf(transfers, archive);
      await world.startWith("db");
      assertEquals(await describe(), before);
    });

    await step("an archive that is incomplete or reaches outside its volumes changes nothing", async (world) => {
      const { engine: { transfers }, volumes } = world;
      await world.write("db", { rows: "exported" });
      await Deno.writeFile(`${service.directory}/good.tgz`, (await exportOf(transfers, ["db"])).bytes);
      await world.write("db", { rows: "current" });
      for (const [damage, refusal] of BAD_ARCHIVES) {
        await sh(
          service.directory,
          `pack() { tar -cf bad.tar "$@" -C x $(ls x); }
          rm -rf x; mkdir x; tar -xf good.tgz -C x; ${damage}; gzip -f bad.tar`,
        );
        const archive = archiveOf(await Deno.readFile(`${service.directory}/bad.tar.gz`), ["db"]);
        const error = await assertRejects(() => importOf(transfers, archive), Error, refusal);
        assertEquals(errorText(error), error.message);
      }
      await transfers.tidy();
      assertEquals([await world.read("db"), await sh(volumes, "find . -name escaped")], [{ rows: "current" }, ""]);
    });

    await step("the next agent completes or undoes a swap that has ended at any of its renames", async (world) => {
      const { engine: { checkouts, transfers }, volumes } = world;
      const names = ["db", SITE];
      const ageOf = async (volume: string) => (await world.read(volume)).age;
      await checkouts.apply(releaseOf({ code: "1" }));
      for (const name of names) await world.write(name, { age: "exported" });
      const archive = await exportOf(transfers, names);
      for (const name of names) await world.write(name, { age: "original" });
      await importOf(transfers, archive);
      await stageUndo(transfers);
      await sh(volumes, "cp -a . ../prepared");

      const outcomes: string[] = [];
      for (let fatal = 1; await interruptedSwap(world, fatal); fatal++) {
        const present = names.filter((name) => existsSync(`${volumes}/${name}/_data`));
        assert(new Set(await Promise.all(present.map(ageOf))).size <= 1, `rename ${fatal} shows a mix`);
        const next = world.newEngine().transfers;
        await next.recover();
        const isImported = (await Deno.readTextFile(`${volumes}/${SITE}/fleet-checkout/record`)).includes("imported");
        const kept = await Deno.readTextFile(`${volumes}/fleet-volume-transfers/_data/previous/content/db/_data/age`);
        outcomes.push([await ageOf("db"), await ageOf(SITE), isImported, kept, next.previous?.sha256 ?? "undo"].join());
        await sh(volumes, "rm -rf ./*; cp -a ../prepared/. .");
      }
      const back = `exported,exported,true,original,${archive.request.sha256}`;
      const forward = "original,original,false,exported,undo";
      assertEquals(outcomes, [...Array(5).fill(back), ...Array(5).fill(forward)]);
    });

    await step("a swap that fails halfway is undone at once, and no checkout meets a missing folder", async (world) => {
      const { engine: { checkouts, transfers }, volumes } = world;
      await world.write("db", { rows: "exported" });
      await world.write(SITE, { rows: "exported" });
      const archive = await exportOf(transfers, ["db", SITE]);
      await world.write("db", { rows: "current" });
      await stage(transfers, archive);
      await sh(volumes, `mv ${SITE}/_data ${SITE}/aside`);
      await assertRejects(() => transfers.swap(), Error, `${SITE}/_data`);
      assertEquals([await world.read("db"), transfers.previous], [{ rows: "current" }, undefined]);
      await assertRejects(() => checkouts.apply(releaseOf({ code: "1" })), Error, "its data is missing");
    });
  },
});
