/** install.sh judges a new key by what the device's real agent says. */
import { assertEquals, assertMatch } from "@std/assert";
import { fromBundle } from "../../testing/builds/from_bundle.ts";
import { DEVICE_ID } from "../../testing/samples/agent_samples.ts";
import { startSecuredPlane } from "../../testing/servers/identity/secured_plane.ts";
import { InstallSandbox } from "../e2e/install/install_sandbox.ts";
import { AGENT_LINK, installed, link } from "../e2e/install/installed_device.ts";
import { testWithRelease } from "./kept_releases.ts";

/** The stand-in for systemd calls the agent READY with any key, as a token from the previous key would. */
function provesKeys(agent: readonly string[]): Promise<void> {
  return InstallSandbox.use(async (world) => {
    await using plane = await startSecuredPlane();
    await plane.startCalloutProcess();
    const release = await installed(world);
    const command = agent.map((word) => `'${word}'`).join(" ");
    await world.write(world.device(await link(world, AGENT_LINK)), `#!/bin/sh\nexec ${command} "$@"\n`, 0o755);
    const identity = await plane.issuer.enroll(DEVICE_ID, world.path("key.json"));
    const key = JSON.parse(await Deno.readTextFile(identity.keyFile));
    await world.write(world.path("unknown.json"), JSON.stringify({ ...key, keyId: "unknown" }), 0o600);
    async function installKey(keyFile: string, bounds = {}) {
      const config = {
        deviceId: DEVICE_ID,
        root: world.root,
        nats: { servers: [plane.url], caFile: plane.caFile },
        identity: { ...identity, keyFile },
        bounds,
      };
      await world.write(world.path("agent.json"), JSON.stringify(config));
      const env = { DENO_DIR: world.path("deno"), DENO_NO_UPDATE_CHECK: "1" };
      return await world.live(["--from", release, "--agent-config", world.path("agent.json")], { env });
    }

    // There are no buckets and no updater, so a whole self-test fails even with the right key.
    const right = await installKey(identity.keyFile);
    assertEquals([right.code, right.err], [0, ""]);
    assertMatch((await world.orders()).findLast((order) => order.includes("--config")) ?? "", /--test-login/);
    const before = await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json"));
    // Only the login that must fail gets a short window. A busy machine could not finish the other within it.
    const short = { natsRetryWindowMs: 3_000, natsConnectTimeoutMs: 3_000 };
    const wrong = await installKey(world.path("unknown.json"), short);
    assertMatch(wrong.err, /cannot log in with the new configuration: nats: .+\n.*restored the previous configuration/);
    assertEquals([wrong.code, await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json"))], [1, before]);
  });
}

Deno.test("install.sh tells a failed login from other faults by the agent's exit code", async () => {
  await provesKeys((await fromBundle("fleet-agent"))([]));
});

testWithRelease(
  "install.sh tells a failed login from other faults by its agent's exit code",
  ({ programs }) => provesKeys(["env", `FLEET_DENO=${Deno.execPath()}`, programs["fleet-agent"].path]),
);
