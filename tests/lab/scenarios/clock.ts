/**
 * A device whose clock was never set. A container has its machine's time, so agent and updater are given another one by
 * libfaketime: whatever they and what they start ask the C library for, certificates included. systemd, journald and the
 * kernel's own times stay right.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { tlsConfig } from "../../../testing/servers/nats/server_config.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { FAST_AGENT } from "../../../testing/fleet/fleet.ts";
import { AGENT, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { assertEnd, assertSound, journalPhase, type Scenario } from "../scenario.ts";

/** What libfaketime reads the time from, whenever one is asked for it. Without it the time is the machine's. */
const CLOCK_FILE = "/etc/harmony-fleet/clock";
const PRELOADED = "Environment=LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1 NO_FAKE_STAT=1 " +
  `FAKETIME_TIMESTAMP_FILE=${CLOCK_FILE} FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1\n`;

/** The device is as after a boot without a battery: both programs start in 1970. */
async function startIn1970({ device }: LabFleet, options = ""): Promise<void> {
  await device.write(CLOCK_FILE, "@1970-01-01 00:00:10\n");
  await device.sh(`systemctl restart ${UPDATER} && systemctl restart ${options} ${AGENT}`);
}

/** As a time server does it: under the programs that run. */
async function setClock({ device }: LabFleet): Promise<void> {
  await device.write(CLOCK_FILE, "+0\n");
}

/**
 * Lets the server take TLS besides, and tells the agent to want it. The device knows the authority as one of its system's,
 * which the agent must be able to read in its sandbox.
 */
async function demandTls({ device, fleet, kind, paths }: LabFleet): Promise<void> {
  const authority = await createTestAuthority();
  const { cert, key } = await authority.issue({ names: [kind.hostAddress, "127.0.0.1"] });
  const files = { certFile: `${fleet.directory}/nats-cert.pem`, keyFile: `${fleet.directory}/nats-key.pem` };
  await Deno.writeTextFile(files.certFile, cert);
  await Deno.writeTextFile(files.keyFile, key);
  await fleet.server.restart({ config: `${fleet.accountsConfig}${tlsConfig(files)}allow_non_tls: true\n` });
  await device.sh("mkdir -p /etc/ssl/certs && touch /etc/ssl/certs/ca-certificates.crt");
  const store = await device.sh("cat /etc/ssl/certs/ca-certificates.crt");
  await device.write("/etc/ssl/certs/ca-certificates.crt", `${store}\n${authority.caCert}`);
  const config = JSON.parse(await device.sh(`cat ${paths.agentConfig}`));
  const nats = { ...config.nats, servers: [`tls://${kind.hostAddress}:${fleet.server.port}`] };
  await device.write(paths.agentConfig, JSON.stringify({ ...config, nats }), "0640");
}

const clockIn1970: Scenario = {
  name: "clock-in-1970",
  title:
    "in 1970 an agent is ready and defers an upgrade, or cannot trust its server and says why, until the clock is set",
  // An agent that gives up on its server before a scenario does, and not because the machine is busy.
  options: {
    startTimeoutSec: 40,
    agentBounds: { ...FAST_AGENT, natsRetryWindowMs: 15_000 },
    agentDropIn: PRELOADED,
    updaterDropIn: PRELOADED,
  },
  async run(lab) {
    const { device } = lab;
    await startIn1970(lab);
    const attempt = await lab.release({ version: "2.0.0" });
    await waitUntil("the deferral to be told", async () => (await lab.heartbeat()).includes("ClockInsane"), 60_000);
    await assertSound(lab, "1.0.0");
    assertEquals((await lab.state())?.transaction, null);
    for (const unit of [AGENT, UPDATER]) {
      assertStringIncludes(await device.sh(`journalctl -q -o cat -u ${unit}`), "1970-01-01T", unit);
    }
    await setClock(lab);
    await lab.ended(attempt, 180_000);
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
    // No certificate is valid yet in 1970.
    await demandTls(lab);
    const restarts = Number(await device.property(AGENT, "NRestarts"));
    await startIn1970(lab, "--no-block");
    await waitUntil(
      "a status that names the clock",
      async () => (await device.property(AGENT, "StatusText")).startsWith("[clock]"),
      60_000,
    );
    await lab.restarted(restarts);
    assertMatch(await device.sh(`journalctl -q -o cat -u ${AGENT}`), /status=75/);
    await setClock(lab);
    // READY says that the server was reached, which with a tls:// URL is by TLS only.
    await waitUntil(
      "the agent to be ready",
      async () => await device.property(AGENT, "ActiveState") === "active",
      120_000,
    );
    assertEquals([await lab.selected(), await journalPhase(lab)], ["2.0.0", "committed"]);
  },
};

/** Clocks. */
export const CLOCKS: readonly Scenario[] = [clockIn1970];
