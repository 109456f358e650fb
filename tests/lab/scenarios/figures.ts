/**
 * Restart and rollback times: each is measured by the service manager's own log, on its monotonic clock.
 *
 * @module
 */
import { assertEquals, assertLessOrEqual } from "@std/assert";
import { ARCHITECTURES, type BinaryForm } from "../../../contracts/core/formats.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { buildLabProgram } from "../../../testing/builds/lab_program.ts";
import { assertEnd, type NoteFigure, type Scenario } from "../scenario.ts";

/** systemd's message ids. */
const STOPPING = "de5b426a63be47a7b6ac3eaac82e2f6f";
const STARTING = "7d4958e842da4a758f6c1cdc7b36dcc5";
const STARTED = "39f53479d3a045ac8e11786248231fbf";
const FAILED = "be02cf6855d2428ba40df7e9d022f03d";
const TRIVIAL = "trivial.service";
const ROUNDS = 5;

/** Times from each message of one kind to the next one of the other, in ms, oldest first. */
async function gapsMs(lab: LabFleet, unit: string, from: string, to: string): Promise<number[]> {
  const fields = "--output-fields=MESSAGE_ID";
  const log = await lab.device.sh(`journalctl -q -b -o json ${fields} _PID=1 UNIT=${unit}`);
  const entries = log.split("\n").map((line) =>
    JSON.parse(line) as { MESSAGE_ID?: string; __MONOTONIC_TIMESTAMP: string }
  );
  const gaps: number[] = [];
  let sinceUs: number | null = null;
  for (const { MESSAGE_ID, __MONOTONIC_TIMESTAMP } of entries) {
    if (MESSAGE_ID === from) sinceUs = Number(__MONOTONIC_TIMESTAMP);
    if (MESSAGE_ID === to && sinceUs !== null) {
      gaps.push((Number(__MONOTONIC_TIMESTAMP) - sinceUs) / 1_000);
      sinceUs = null;
    }
  }
  return gaps;
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return Math.round(sorted[Math.floor(sorted.length / 2)] ?? Number.NaN);
}

/** Notes the memory of both programs once they are idle, which a new heartbeat shows. */
async function noteMemory(lab: LabFleet, after: "upgrades" | "boot", note: NoteFigure): Promise<void> {
  const first = await lab.heartbeat();
  await waitUntil("the next heartbeat", async () => await lab.heartbeat() !== first, 30_000);
  for (const [name, unit] of [["agent", AGENT], ["updater", UPDATER]] as const) {
    const pid = await lab.device.property(unit, "MainPID");
    const [resident = "0", anonymous = "0"] = (await lab.device.sh(
      `awk '/^VmRSS|^RssAnon/ { print $2 }' /proc/${pid}/status`,
    )).split("\n");
    note(`${name}_rss_after_${after}_mib`, Math.round(Number(resident) / 1_024));
    note(`${name}_private_after_${after}_mib`, Math.round(Number(anonymous) / 1_024));
    // Both programs run on the same runtime, whose pages they share.
    const shared = await lab.device.sh(`awk '/^Pss:/ { print $2 }' /proc/${pid}/smaps_rollup`);
    note(`${name}_proportional_after_${after}_mib`, Math.round(Number(shared) / 1_024));
  }
}

/** Sizes of what a release has for devices: each program in each form. */
async function noteSizes(lab: LabFleet, note: NoteFigure): Promise<void> {
  const outPath = `${lab.fleet.directory}/measured`;
  for (const program of ["fleet-agent", "fleet-updater"] as const) {
    const forms = [
      ["script", Deno.build.arch] as const,
      ...ARCHITECTURES.map((arch) => ["compiled", arch] as const),
    ];
    for (const [form, arch] of forms) {
      await buildLabProgram({ program, version: "1.0.0", form, arch, outPath, denoPath: lab.denoPath });
      const { size } = await Deno.stat(outPath);
      await Deno.remove(outPath);
      note(`${program}_${form}${form === "script" ? "" : `_${arch}`}_kib`, Math.ceil(size / 1_024));
    }
  }
}

/**
 * From the stop until READY: in upgrades, and by `systemctl restart` of the same agent and of a unit that does nothing. They
 * take turns, so that all of them meet the same load.
 */
async function noteGaps(lab: LabFleet, form: BinaryForm, note: NoteFigure): Promise<void> {
  const { device } = lab;
  await device.write(
    `/run/systemd/system/${TRIVIAL}`,
    // A quick machine restarts it more often than systemd allows by itself.
    "[Unit]\nStartLimitIntervalSec=0\n[Service]\nType=notify\nNotifyAccess=all\n" +
      "ExecStart=/bin/sh -c 'systemd-notify --ready; exec sleep infinity'\n",
  );
  await device.sh(`systemctl daemon-reload; systemctl start ${TRIVIAL}`);
  const before = (await gapsMs(lab, AGENT, STOPPING, STARTED)).length;
  for (let round = 1; round <= ROUNDS; round++) {
    const version = `2.${round}.0`;
    await assertEnd(lab, await lab.release({ version, form }), { version, phase: "complete" });
    await device.sh(`systemctl restart ${AGENT}; systemctl restart ${TRIVIAL}`);
  }
  const gaps = (await gapsMs(lab, AGENT, STOPPING, STARTED)).slice(before);
  assertEquals(gaps.length, 2 * ROUNDS, "one stop and start for each upgrade and each restart");
  // A stop that waits for its timeout slows upgrades and restarts alike, so their ratio would not show it.
  const log = await device.sh(`journalctl -q -b -o cat -u ${AGENT}`);
  assertEquals(log.split("\n").filter((line) => line.includes("cannot close a connection")), []);
  const cutoverMs = median(gaps.filter((_, index) => index % 2 === 0));
  const plainMs = median(gaps.filter((_, index) => index % 2 === 1));
  note("trivial_restart_ms", median(await gapsMs(lab, TRIVIAL, STOPPING, STARTED)));
  note("plain_restart_ms", plainMs);
  note("agent_start_ms", median(await gapsMs(lab, AGENT, STARTING, STARTED)));
  note("cutover_ms", cutoverMs);
  note("cutover_over_plain", Math.round(100 * cutoverMs / plainMs) / 100);
  // Far above the goal: a busy machine must not fail it, a second stop or start in the gap must.
  assertLessOrEqual(cutoverMs, 3 * plainMs);
}

async function noteRollbacks(lab: LabFleet, form: BinaryForm, note: NoteFigure): Promise<void> {
  for (let round = 1; round <= ROUNDS; round++) {
    const version = `3.${round}.0`;
    await lab.behave({ [version]: { exitCode: 1 } });
    await assertEnd(lab, await lab.release({ version, form }), { version: `2.${ROUNDS}.0`, phase: "failed" });
  }
  // From the end of the start job: until the previous agent is started, and until it is READY.
  note("rollback_until_start_ms", median(await gapsMs(lab, AGENT, FAILED, STARTING)));
  note("rollback_until_ready_ms", median(await gapsMs(lab, AGENT, FAILED, STARTED)));
}

/** Everything that is measured of devices with programs of one form. */
function figuresOf(form: BinaryForm): Scenario["run"] {
  return async (lab, note) => {
    const { device } = lab;
    await noteGaps(lab, form, note);
    await noteMemory(lab, "upgrades", note);
    await noteRollbacks(lab, form, note);
    await device.shutDown("reboot");
    // This boot reads the programs anew, since what was cached of the device's disk went with its mount. Around each page that
    // is used the kernel maps what is cached, which after an installation is the whole file.
    await device.boot();
    await lab.agentReady(`2.${ROUNDS}.0`);
    const userspaceUs = Number(await device.sh("systemctl show -p UserspaceTimestampMonotonic --value"));
    const activeUs = Number(await device.property(AGENT, "ActiveEnterTimestampMonotonic"));
    note("boot_to_ready_ms", Math.round((activeUs - userspaceUs) / 1_000));
    await noteMemory(lab, "boot", note);
  };
}

const figures: Scenario = {
  name: "figures",
  title: "cutover gap, plain restart, rollback, memory, boot and sizes are measured in one run",
  async run(lab, note) {
    await figuresOf("script")(lab, note);
    await noteSizes(lab, note);
  },
};

const compiledFigures: Scenario = {
  name: "compiled-figures",
  title: "the same figures are measured for compiled programs, whose runtime is older here",
  options: { form: "compiled" },
  run: figuresOf("compiled"),
};

/** Figures. */
export const FIGURES: readonly Scenario[] = [figures, compiledFigures];
