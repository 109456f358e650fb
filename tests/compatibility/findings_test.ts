/** What today's operator and `fleetctl` can tell about an agent of the previous release. */
import { BUCKETS } from "../../contracts/buckets.ts";
import { RESTARTS_IN_A_ROW_MIN } from "../../fleet/devices/vitals.ts";
import { FAST_AGENT } from "../../testing/fleet/fleet.ts";
import { fails, succeeds } from "../../testing/fleetctl/run_command.ts";
import { testWithRelease } from "./kept_releases.ts";
import { MixedFleet, until, untilShown } from "./mixed_fleet.ts";

testWithRelease("status reports its agent when it keeps restarting, or has lost its updater", async (release) => {
  const { programs, version } = release;
  const agentBounds = { ...FAST_AGENT, updaterAwayAfterMs: 3_000 };
  await using mixed = await MixedFleet.start({
    devices: { "device-1": { agent: { version, path: programs["fleet-agent"].path }, agentBounds } },
  });
  await mixed.place();
  // In this process: a program for each look would keep a core busy.
  const status = () => succeeds(`--config ${mixed.fleetctl.configFile} status`);
  const untilSaid = (text: string) => untilShown(text, async () => (await status()).includes(text));
  await untilSaid("Nothing needs you now. 1 of 1 device online.");
  await fails(`--config ${mixed.fleetctl.configFile} top device-1`, 1, "is too old for that; upgrade it");
  const [device] = mixed.fleet.devices;
  const infos = await mixed.fleet.bus.bucket(BUCKETS.deviceInfo);
  const startedAt = async () => JSON.parse(new TextDecoder().decode((await infos.get("device-1"))?.value)).startedAt;
  for (let restarts = 0; restarts < RESTARTS_IN_A_ROW_MIN; restarts++) {
    const before = await startedAt();
    Deno.kill(await until("the agent", () => device?.agentPid()), "SIGKILL");
    await until("the next agent", async () => await startedAt() !== before);
  }
  await untilSaid("The agent keeps restarting on 1 device: device-1");
  await device?.killUpdater();
  await untilSaid("The agent cannot reach its updater on 1 device: device-1");
});
