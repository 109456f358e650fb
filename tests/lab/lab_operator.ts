/**
 * The operator and `fleetctl` beside a lab device, which they know as a canary.
 *
 * @module
 */
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "./lab_fleet.ts";

export const GROUP = "lab";

const DEVICE_FILE = `apiVersion: fleet.nationtech.io/v1alpha1
kind: Device
metadata: {name: ${DEVICE_ID}, labels: {canary: "true"}}
spec: {groups: [${GROUP}]}
`;

/** Runs `fleetctl` and gives back what it printed. */
export type Fleetctl = (...args: readonly string[]) => Promise<string>;

/** Runs `fleetctl`, and gives back its result whatever the exit code. */
export type RunFleetctl = (args: readonly string[]) => ReturnType<FleetctlProgram["run"]>;

/** The fleet of a device with the operator at work. */
export async function withOperator(
  lab: LabFleet,
  story: (fleetctl: Fleetctl, run: RunFleetctl) => Promise<void>,
): Promise<void> {
  const { directory, operatorPassword: password, server: { url } } = lab.fleet;
  const login = { directory, servers: [url], user: "operator", password };
  const program = await FleetctlProgram.create(login);
  await using operator = await FleetOperator.create({ ...login, fleetSize: 10 });
  operator.start();
  const run: RunFleetctl = (args) => program.run(args, { cwd: directory });
  const fleetctl: Fleetctl = async (...args) => {
    const { code, err, out } = await run(args);
    if (code !== 0) throw new Error(`fleetctl ${args.join(" ")} exited with ${code}: ${err}${out}`);
    return out;
  };
  await waitUntil("the device to be known", async () => (await program.run(["get", "device", DEVICE_ID])).code === 0);
  await Deno.writeTextFile(`${directory}/device.yaml`, DEVICE_FILE);
  await fleetctl("apply", "-f", "device.yaml");
  await story(fleetctl, run);
}

/** Waits until a run has ended. @returns phase, reason, and its counts of targets */
export async function runEnd(lab: LabFleet, fleetctl: Fleetctl, name: string): Promise<string> {
  const { status } = await waitUntil(
    `the end of ${name}`,
    async () => {
      const run = JSON.parse(await fleetctl("get", "task", name, "-o", "json"));
      return run.status?.phase === "Complete" || run.status?.phase === "Failed" ? run : null;
    },
    60_000 * lab.kind.patience,
    lab.kind.lookIntervalMs,
  );
  const { phase, reason = "-", targets, succeeded, failed, lastError = "no error" } = status;
  return `${phase} ${reason} ${succeeded}/${targets}, ${failed} failed, ${lastError}`;
}
