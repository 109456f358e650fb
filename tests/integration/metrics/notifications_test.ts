/**
 * Follows outages from the operator through real Prometheus and Alertmanager to the pager. The devices and their clock
 * are simulated, so that nobody waits for ten minutes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { silentLogger } from "../../../lib/log.ts";
import { listen } from "../../../operator/metrics/listener.ts";
import { Monitor } from "../../../operator/metrics/monitor.ts";
import { ALERTING_STACK_MISSING, startAlertingStack } from "../../../testing/servers/prometheus/alerting_stack.ts";
import { BUILDS } from "../../simulation/fleet/changes.ts";
import { World } from "../../simulation/fleet/world.ts";

/** With fewer sites, two of them would be enough for the alert about the whole fleet. */
const SITES = 21;
const SKIPPED = ALERTING_STACK_MISSING === null ? "" : ` (skipped: ${ALERTING_STACK_MISSING})`;

Deno.test(
  `two sites that go dark one after the other give two notifications${SKIPPED}`,
  { ignore: SKIPPED !== "" },
  async () => {
    await using world = new World(100);
    for (let index = 0; index < 3 * SITES; index++) {
      await world.add(`till-${index}`, { build: BUILDS[0], installS: 20, site: `shop-${index % SITES}` });
    }
    await world.run(35);
    await world.startOperator();
    const [running] = world.operators;
    assert(running !== undefined);
    const monitor = new Monitor();
    monitor.follow(() => running.operator.state);
    await using listener = listen({ port: 0 }, monitor, silentLogger);
    await using alerting = await startAlertingStack(listener.port);

    const expected = [];
    for (const site of ["shop-1", "shop-2"]) {
      for (const machine of world.machines.values()) if (machine.traits.site === site) machine.hasNetwork = false;
      await world.run(13 * 60);
      const { alerts, receiver } = await alerting.nextNotification();
      expected.push(`Most devices are silent at site ${site}`);
      assertEquals(receiver, "on-call");
      assertEquals(alerts.map(({ annotations }) => annotations.summary).sort(), expected);
    }
  },
);
