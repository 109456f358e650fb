/**
 * Compares the built `fleetctl get devices --package` with a plain `get devices`. Every device matches, so both print
 * the whole fleet. The two commands take turns, so that other load affects both alike.
 *
 * @module
 */
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { reportPackages } from "../../testing/samples/package_lists.ts";
import { nowS } from "./meters.ts";
import { type FleetRun, loginOf, registerDevices, startBroker, startOperator, untilOnline } from "./processes.ts";
import type { Readings } from "./report.ts";
import { ScriptedDevices } from "./scripted_devices.ts";
import { prefixed } from "./scripted_fleet.ts";
import { deviceIds } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";

const ROUNDS = 5;
/** About 10 KB, as on a well-equipped server. */
export const SOURCES = Array.from({ length: 430 }, (_, index) => `lib${index}=1.${index}-1+deb12u1`).join(" ");

export async function measurePackages({ directory, report, size }: FleetRun): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, directory, 0);
  const operator = await startOperator(stack, broker, size);
  const fleetctl = await FleetctlProgram.create(loginOf(broker));
  const devices = new ScriptedDevices(operator.bus, size);
  const ids = deviceIds(size);
  await registerDevices(operator, size);
  await forEachInTurn(ids, (id) => devices.boot(id));
  await untilOnline(operator, size);

  async function timeS(...options: string[]): Promise<number> {
    const startedS = nowS();
    const { code, err, out } = await fleetctl.run(["get", "devices", "--no-headers", ...options]);
    if (code !== 0 || out.trim().split("\n").length !== size) throw new Error(`Not all devices were listed: ${err}`);
    return nowS() - startedS;
  }

  async function compare(differentLists: number): Promise<Readings> {
    report(`${differentLists} different lists`);
    let index = 0;
    await forEachInTurn(
      ids,
      (id) => reportPackages(operator.bus, id, `${SOURCES} openssl=3.0.14-1 site=${index++ % differentLists}`),
    );
    let [plainS, filteredS] = [Infinity, Infinity];
    for (let round = 0; round < ROUNDS; round++) {
      await forEachInTurn(ids, (id) => devices.beat(id));
      plainS = Math.min(plainS, await timeS());
      filteredS = Math.min(filteredS, await timeS("--package", "openssl<3.0.15-1"));
    }
    return { "get devices, s": plainS, "with --package, s": filteredS, "ratio (aim: 2)": filteredS / plainS };
  }

  return { ...prefixed("100 lists", await compare(100)), ...prefixed("all lists differ", await compare(size)) };
}
