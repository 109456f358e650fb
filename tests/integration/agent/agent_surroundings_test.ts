import { X509Certificate } from "node:crypto";
import { assertEquals } from "@std/assert";
import { credentialsExpireAt } from "../../../agent/reporting/vitals.ts";
import { readinessStepOf } from "../../../contracts/devices/readiness.ts";
import { tlsConfig } from "../../../testing/servers/nats/server_config.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { brokerConfig, ProcessDevice, SHORT_WINDOW } from "../../../testing/agent/agent_process.ts";

Deno.test("the agent process trusts a private CA, and exits with 75 for an unknown one", () =>
  ProcessDevice.use(async (fixture) => {
    const [authority, stranger] = await Promise.all([createTestAuthority(), createTestAuthority("a stranger")]);
    const { cert, key } = await authority.issue();
    const directory = `${fixture.root}/etc/harmony-fleet`;
    const [certFile, keyFile, caFile, strangerFile] = ["cert.pem", "key.pem", "ca.pem", "stranger.pem"]
      .map((name) => `${directory}/${name}`) as [string, string, string, string];
    await Deno.writeTextFile(certFile, cert);
    await Deno.writeTextFile(keyFile, key);
    await Deno.writeTextFile(caFile, authority.caCert);
    await Deno.writeTextFile(strangerFile, stranger.caCert);
    await fixture.nats.restart({ config: `${brokerConfig()}\n${tlsConfig({ certFile, keyFile })}` });
    const servers = [fixture.nats.url.replace("nats:", "tls:")];
    await fixture.configure({ nats: { servers, caFile: strangerFile }, bounds: SHORT_WINDOW });
    const distrustful = fixture.start();
    assertEquals(await distrustful.end(), 75);
    await waitUntil("the step", () => distrustful.statuses.some((status) => readinessStepOf(status) === "tls"));
    await fixture.configure({ nats: { servers, caFile } });
    const agent = await fixture.startReady();
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process starts if NATS comes back within the window", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.nats.kill9();
    const agent = fixture.start();
    await waitUntil("a wait", () => agent.statuses.some((status) => /^\[network\] .* s more$/.test(status)), 30_000);
    await fixture.nats.restart();
    await agent.untilReady();
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process feeds the watchdog, counts its starts, and exits on SIGINT", () =>
  ProcessDevice.use(async (fixture) => {
    fixture.environment = { WATCHDOG_USEC: "200000", FLEET_AGENT_STARTS: "3" };
    const agent = await fixture.startReady();
    const fed = () => agent.said.filter(({ watchdog }) => watchdog === true).length;
    await waitUntil("the watchdog to be fed", () => fed() >= 5, 30_000);
    await waitUntil("starts in the vitals", async () => (await fixture.beat())?.vitals.restarts === 3, 30_000);
    agent.kill("SIGINT");
    assertEquals(await agent.end(), 0);
  }));

Deno.test("the agent process exits promptly on SIGTERM during startup, with 0 once it listens", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.updater.stop();
    const waiting = fixture.start();
    await waitUntil(
      "the updater step",
      () => waiting.statuses.some((status) => status.startsWith("[updater]")),
      30_000,
    );
    await waitUntil("blocked in device info", async () => (await fixture.info())?.step === "updater", 30_000);
    assertEquals(await waiting.stop(), 0);
    await fixture.nats.kill9();
    const connecting = fixture.start();
    await waitUntil("the nats step", () => connecting.statuses.some((status) => status.startsWith("[n")), 30_000);
    // An agent that goes on connecting is killed, and so does not exit with 0.
    assertEquals(await connecting.stop(10_000), 0);
  }));

Deno.test("credentialsExpireAt() returns the earliest expiry of the configured certificates and tokens", async () => {
  const directory = await Deno.makeTempDir();
  try {
    const [caFile, tokenFile] = [`${directory}/ca.pem`, `${directory}/token`];
    const authorities = await Promise.all([createTestAuthority("one"), createTestAuthority("two")]);
    await Deno.writeTextFile(caFile, `comment\n${authorities.map(({ caCert }) => caCert).join("\n")}`);
    const caEnds = authorities.map(({ caCert }) => new X509Certificate(caCert).validToDate.getTime());
    const servers = ["tls://nats.example"];
    const earliest = new Date(Math.min(...caEnds)).toISOString();
    assertEquals(await credentialsExpireAt({ nats: { servers, caFile } }), earliest);
    const exp = Math.floor(Date.now() / 1_000) + 60;
    await Deno.writeTextFile(tokenFile, `${btoa("{}")}.${btoa(JSON.stringify({ exp }))}.sig`.replaceAll("=", ""));
    const soon = new Date(exp * 1_000).toISOString();
    assertEquals(await credentialsExpireAt({ nats: { servers, caFile, tokenFile } }), soon);
    assertEquals(await credentialsExpireAt({ nats: { servers, caFile: `${directory}/missing` } }), undefined);
    assertEquals(await credentialsExpireAt({ nats: { servers } }), undefined);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
