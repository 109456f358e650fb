/**
 * Measures the exports and imports of a till with little data and with much.
 *
 * @module
 */
import { assertLess } from "@std/assert";
import { AGENT } from "../lab_fleet.ts";
import { STACK_TOOLS } from "../real_stack/real_stack.ts";
import type { NoteFigure, Scenario } from "../scenario.ts";
import { dataFolder, type Till, TILL_OPTIONS, VOLUME, withTill } from "../volumes/till.ts";

const SMALL_MIB = 100;
const LARGE_MIB = 1_024;
/** The garbage collector lets the peak vary. An agent that kept a twentieth of the added data would exceed this. */
const GROWTH_MAX_MIB = 40;

interface Peaks {
  readonly exportMib: number;
  readonly importMib: number;
}

/** Adds random bytes, which gzip cannot shrink, until the till's volumes have this size. */
async function growTo({ device }: Till, sizeMib: number): Promise<void> {
  await device.sh(`used=$(du -cm ${Object.values(VOLUME).map(dataFolder).join(" ")} | tail -1 | cut -f 1)
    cd ${dataFolder(VOLUME.checkout)}
    head -c $((${sizeMib} - used))M /dev/urandom >>bulk; chown --reference=sales bulk; sync -f .`);
}

async function peakMib({ device }: Till): Promise<number> {
  const pid = await device.property(AGENT, "MainPID");
  return Math.round(Number(await device.sh(`awk '/^VmHWM/ { print $2 }' /proc/${pid}/status`)) / 1_024);
}

async function measure(till: Till, sizeMib: number, note: NoteFigure): Promise<Peaks> {
  const noteSeconds = (name: string, ms: number) => note(`${name}_s`, Math.round(ms / 100) / 10);
  const timed = async (name: string, work: () => Promise<void>) => {
    const startMs = performance.now();
    await work();
    noteSeconds(`${name}_total`, performance.now() - startMs);
  };
  const noteRest = async (name: string, outagesMs: readonly number[]) => {
    noteSeconds(`${name}_downtime`, outagesMs.reduce((sum, ms) => sum + ms, 0));
    const mib = await peakMib(till);
    note(`${name}_peak_mib`, mib);
    return mib;
  };
  const [exported, imported, file] = [`export_${sizeMib}_mib`, `import_${sizeMib}_mib`, `${sizeMib}.tgz`];
  await growTo(till, sizeMib);

  // A new process has a new peak.
  await till.restartAgent();
  note("idle_peak_mib", await peakMib(till));
  const runExport = () => timed(exported, () => till.succeeds(till.startExport(file)));
  const exportMib = await noteRest(exported, await till.sales.keptDuring(runExport));

  const archive = await till.readArchive(file);
  await till.restartAgent();
  const runImport = () => timed(imported, () => till.succeeds(till.startImport(archive)));
  const importMib = await noteRest(imported, (await till.sales.swappedDuring(archive.rows, runImport)).outagesMs);
  return { exportMib, importMib };
}

export const VOLUMES_COST: Scenario = {
  name: "volumes-cost",
  title: "measures the memory, downtime and time of exports and imports, and the memory does not grow with the data",
  options: TILL_OPTIONS,
  tools: [...STACK_TOOLS, "gzip"],
  run: (lab, note) =>
    withTill(lab, async (till) => {
      await till.skipWatch();
      const small = await measure(till, SMALL_MIB, note);
      await till.skipWatch();
      const large = await measure(till, LARGE_MIB, note);
      assertLess(large.exportMib - small.exportMib, GROWTH_MAX_MIB, "the growth of an export's memory, in MiB");
      assertLess(large.importMib - small.importMib, GROWTH_MAX_MIB, "the growth of an import's memory, in MiB");
    }),
};
