/**
 * An operator beside `fleetctl`, on its server.
 *
 * @module
 */
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import type { FleetctlOnNats } from "../../../testing/fleetctl/fleetctl_on_nats.ts";

/** An operator and devices on the server of `fleetctl`. */
export async function withOperator(
  world: FleetctlOnNats,
  body: (fleet: InProcessFleet) => Promise<void>,
): Promise<void> {
  const connect = () =>
    connectAdminBus({
      servers: [world.server.url],
      name: "operator",
      auth: { kind: "password", user: "ops", password: { file: `${world.directory}/password` } },
    });
  const fleet = await InProcessFleet.open({ connect });
  try {
    await fleet.operator();
    await body(fleet);
  } finally {
    await fleet.close();
  }
}
