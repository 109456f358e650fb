/**
 * Measures the built `fleetctl apply` from across a slow link, while the operator works on what it writes.
 *
 * @module
 */
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { type Link, startSlowLink } from "../../testing/servers/slow_link.ts";
import { closedConnectionMessages, nowS } from "./meters.ts";
import { type FleetRun, loginOf, startBroker, startOperator, until } from "./processes.ts";
import type { Readings } from "./report.ts";
import { deviceIds } from "./simulated_device.ts";

/** 100 Mbit/s. */
const LINK: Link = { bytesPerMs: 12_500, roundTripMs: 50 };

function manifest(name: string, group: string): string {
  return `---
apiVersion: ${API_VERSION}
kind: Device
metadata:
  name: ${name}
  labels:
    site: site-${name.slice(-2)}
spec:
  groups: [${group}]
`;
}

export async function measureApply({ directory: parent, report, size }: FleetRun): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, parent, 0);
  const { server, server: { directory } } = broker;
  const { store } = await startOperator(stack, broker, size);
  const servers = [`tls://127.0.0.1:${stack.use(await startSlowLink(server.port, LINK)).port}`];
  const fleetctl = await FleetctlProgram.create({ ...loginOf(broker), servers });
  const file = `${directory}/devices.yaml`;
  let runs = 0;

  async function apply(group: string, action: string) {
    report(action);
    await Deno.writeTextFile(file, deviceIds(size).map((name) => manifest(name, group)).join(""));
    const startedS = nowS();
    const { code, err, out } = await fleetctl.run(["apply", "-f", file]);
    const tookS = nowS() - startedS;
    const isPrinted = out === deviceIds(size).map((name) => `device/${name} ${action}\n`).join("");
    const stored = (await store.list("Device")).filter(({ spec }) => spec.groups.includes(group));
    if (code !== 0 || !isPrinted || stored.length !== size) throw new Error(`Not all were ${action}: ${err}`);
    const run = runs++;
    const requests = await until("its count", async () => (await closedConnectionMessages(server, "fleetctl"))[run]);
    return { tookS, requests };
  }

  const created = await apply("edge", "created");
  const unchanged = await apply("edge", "unchanged");
  const configured = await apply("lab", "configured");
  return {
    "new Devices (aim: 30 for 10,000), s": created.tookS,
    "new Devices, requests": created.requests,
    "unchanged, s": unchanged.tookS,
    "unchanged (aim: under 50), requests": unchanged.requests,
    "all changed, s": configured.tookS,
    "all changed, requests": configured.requests,
  };
}
