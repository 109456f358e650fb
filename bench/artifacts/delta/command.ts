/**
 * `./dev bench delta`: the bytes and time that it takes to get from one compiled agent to the next.
 *
 * @module
 */
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { PROGRAMS } from "../../../build/programs.ts";
import { digestOf } from "../../../build/release_folder.ts";
import { encodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { startNginx } from "../../../testing/servers/artifacts/nginx_server.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { makeBenchDirectory, removeBenchDirectory } from "../../measure/bench_directory.ts";
import { missingProgram } from "../../../testing/find_program.ts";
import { describeMachine, loadPerProcessor } from "../../measure/machine.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { type Link, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { compileUpgrades } from "./upgrades.ts";

const INSTALLER = `${REPOSITORY_ROOT}/bench/artifacts/support/install_artifact.ts`;
const LINK: Link = { bytesPerMs: 125, roundTripMs: 100 };
const ROUNDS = 5;
const SEED = "device/fleet-agent-v1.0.0";
const TARGET = "device/fleet-agent-v2.0.0";
/** The most that our delta should download, divided by what zsync downloads. */
const ZSYNC_RATIO_AIM = 1;

/** Shell commands, given the release's file and then its URL as `$1`. They use plain HTTP, as zsync has no TLS. */
const TOOLS: Readonly<Record<string, { readonly publish: string; readonly fetch: string }>> = {
  zsync: {
    publish: 'zsyncmake -u "${1##*/}" -o "$1.zsync" "$1"',
    fetch: `zsync -q -i ${SEED} -o ${TARGET} "$1.zsync"`,
  },
  casync: { publish: 'casync make "$1.caibx" "$1"', fetch: `casync extract --seed=${SEED} "$1.caibx" ${TARGET}` },
};

interface Ports {
  readonly https: number;
  readonly http: number;
}

interface Measurement {
  readonly ms: number;
  readonly sentBytes: number;
  readonly growthMib: number;
}

function freePorts(): Ports {
  using https = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using http = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return { https: https.addr.port, http: http.addr.port };
}

function shell(directory: string, command: string, argument: string): Promise<string> {
  return runProgram("sh", ["-ec", `cd "$0"; ${command}`, directory, argument]);
}

/** `method` is a tool, or the updater with a seed (`delta`) or without one (`whole`). */
async function measure(directory: string, release: string, method: string, ports: Ports): Promise<Measurement> {
  const sha256 = await digestOf(`${directory}/www/${release}`);
  const target = `${directory}/${method === "whole" ? "empty/agent" : TARGET}`;
  const tool = TOOLS[method];
  await Deno.truncate(`${directory}/access.log`);
  let [growthMib, ms] = [NaN, NaN];
  if (tool === undefined) {
    const output = await runProgram(Deno.execPath(), [
      ...["run", "--allow-all", `--v8-flags=${PROGRAMS["fleet-updater"].v8Flags}`],
      ...[INSTALLER, `https://127.0.0.1:${ports.https}/plain/${release}`],
      ...[`${directory}/ca.pem`, sha256, target],
    ]);
    [growthMib = NaN, ms = NaN] = output.split(" ").map(Number);
  } else {
    const startMs = performance.now();
    await shell(directory, `${tool.fetch}; sync ${TARGET} device`, `http://127.0.0.1:${ports.http}/plain/${release}`);
    ms = performance.now() - startMs;
  }
  if (await digestOf(target) !== sha256) throw new Error(`Cannot measure ${method}: it produced a different file`);
  await Deno.remove(target);
  const bodies = (await Deno.readTextFile(`${directory}/access.log`)).matchAll(/" \d{3} (\d+) /g);
  return { ms, growthMib, sentBytes: bodies.reduce((sum, [, size]) => sum + Number(size), 0) };
}

function row(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |\n`;
}

async function compare(directory: string, program: string, write: (text: string) => void): Promise<void> {
  const authority = await createTestAuthority();
  await Deno.writeTextFile(`${directory}/ca.pem`, authority.caCert);
  const ports = freePorts();
  await using _ = await startNginx({ program, directory, certificate: await authority.issue(), ports });
  await using https = await startSlowLink(ports.https, LINK);
  await using http = await startSlowLink(ports.http, LINK);
  const upgrades = await compileUpgrades(directory, write);
  await Deno.mkdir(`${directory}/device`);
  const tools = Object.entries(TOOLS).filter(([name]) => missingProgram(name) === null);
  const titles = ["Method", "KiB", "Unlimited link", "1 Mbit/s, 100 ms", "Memory over idle"];
  for (const { name: release, installedPath, nextPath } of upgrades) {
    write(`\n${release}\n\n${row(titles)}${row(titles.map(() => "---"))}`);
    const path = `${directory}/www/${release}`;
    await Deno.copyFile(installedPath, `${directory}/${SEED}`);
    await Deno.copyFile(nextPath, path);
    await Deno.writeFile(`${path}.blocks`, await encodeBlockIndex([await Deno.readFile(path)], await digestOf(path)));
    for (const [, { publish }] of tools) await shell(directory, publish, path);
    const methods = ["whole", "delta", ...tools.map(([name]) => name)];
    const results = new Map(methods.map((method): [string, Measurement[]] => [method, []]));
    for (let round = 0; round < ROUNDS; round++) {
      for (const [method, runs] of results) runs.push(await measure(directory, release, method, ports));
    }
    for (const [method, runs] of results) {
      const median = (name: keyof Measurement) =>
        runs.map((run) => run[name]).sort((a, b) => a - b)[ROUNDS >> 1] ?? NaN;
      const seconds = (ms: number) => `${(ms / 1_000).toPrecision(3)} s`;
      const slow = method === "whole"
        ? `${seconds(median("sentBytes") / LINK.bytesPerMs)} (computed)`
        : seconds((await measure(directory, release, method, { https: https.port, http: http.port })).ms);
      const memory = method in TOOLS ? "" : `${median("growthMib").toFixed(0)} MiB`;
      write(row([method, (median("sentBytes") / 1_024).toFixed(0), seconds(median("ms")), slow, memory]));
    }
    const sentBytes = (method: string) => results.get(method)?.[0]?.sentBytes ?? NaN;
    const ratio = sentBytes("delta") / sentBytes("zsync");
    if (results.has("zsync")) write(`\nour bytes against zsync's (aim ${ZSYNC_RATIO_AIM}): ${ratio.toFixed(2)}\n`);
  }
}

/** Prints a Markdown table for each upgrade, and returns the exit code. */
export async function benchDelta(write: (text: string) => void): Promise<number> {
  const nginx = findServer("nginx");
  if (nginx === null) return write("Cannot measure: nginx is not installed, see ./dev setup\n"), 1;
  const directory = await makeBenchDirectory();
  try {
    write(`machine: ${await describeMachine(directory)}, load ${loadPerProcessor().toFixed(1)} per processor\n`);
    for (const name of Object.keys(TOOLS)) if (missingProgram(name)) write(`left out: ${missingProgram(name)}\n`);
    await compare(directory, nginx, write);
    return 0;
  } finally {
    await removeBenchDirectory(directory);
  }
}
