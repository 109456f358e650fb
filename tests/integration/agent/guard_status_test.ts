import { assertEquals } from "@std/assert";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

Deno.test("the agent process tells the guards when it has reached NATS, and when it is ready", () =>
  ProcessDevice.use(async (fixture) => {
    await Deno.mkdir(`${fixture.root}/tmp`);
    const read = () => Deno.readTextFileSync(`${fixture.root}/tmp/fleet-agent.status`);
    const statusAt = async (step: string) => {
      const agent = fixture.start();
      await waitUntil(step, () => agent.statuses.some((status) => status.startsWith(step)), 30_000);
      const status = read();
      await agent.stop();
      return status;
    };
    assertEquals(
      await statusAt("agent "),
      "is_ready=yes\nhas_reached_nats=yes\ncontainers=unknown\ncontainer_error=\n",
    );
    await fixture.configure({ podman: { enabled: true, socket: `${fixture.root}/missing.sock` } });
    assertEquals((await statusAt("[podman] Cannot")).split("\n", 2), ["is_ready=no", "has_reached_nats=yes"]);
    await fixture.nats.kill9();
    assertEquals((await statusAt("[network]")).split("\n", 2), ["is_ready=no", "has_reached_nats=no"]);
  }));
