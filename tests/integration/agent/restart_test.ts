/** `fleetctl restart` against a real server. `podman/fleet_podman_test.ts` covers real containers. */
import { assertEquals, assertMatch } from "@std/assert";
import { serveRestarts } from "../../../agent/workloads/loop/restart_service.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { answerPrefix, READ_ONLY_USER, restartSubject } from "../../../contracts/subjects.ts";
import { readRestarts } from "../../../fleet/access/read_buckets.ts";
import { fleetAccounts } from "../../../fleetctl/nats/accounts.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));

Deno.test("fleetctl restart", async (t) => {
  await using stack = new AsyncDisposableStack();
  const programs = ["admin", READ_ONLY_USER].map((user) => ({ user, password: "x" }));
  const accounts = fleetAccounts({ programs, devices: [{ deviceId: "d", password: "x" }] });
  const server = stack.adopt(
    await startNatsServer({ config: `accounts: ${JSON.stringify(accounts)}\n` }),
    (one) => one.stop(),
  );
  const auth = (user: string) => ({ kind: "password", user, password: { value: "x" } } as const);
  const admin = stack.adopt(await openTestBus(server, { auth: auth("admin") }), (bus) => bus.close());
  await admin.ensureBuckets(BUCKET_SPECS, 1, 1);
  const report = async (restart?: boolean, recreate?: boolean) =>
    await (await admin.bucket(BUCKETS.deviceInfo)).put("d", bytesOf({ ...INFO, restart, recreate }));
  const bus = stack.adopt(await openTestBus(server, { auth: auth("d"), deviceId: "d" }), (opened) => opened.close());
  const file = stack.adopt(await Deno.makeTempFile(), (path) => Deno.remove(path));
  await Deno.writeTextFile(file, "x");
  const as = (user: string) => `--server ${server.url} --user ${user} --password-file ${file} restart`;
  const command = as("admin");

  await t.step("says at once why a device cannot restart anything", async () => {
    await fails(`${command} d web`, 3, "no agent has reported");
    await report();
    await fails(`${command} d web`, 1, "too old");
    await report(false);
    await fails(`${command} d web`, 3, "Podman is not enabled");
    await report(true);
    await fails(`${as(READ_ONLY_USER)} d web`, 6, "read-only login");
    await fails(`${command} d web`, 5, "Cannot restart web on d: it is offline");
    for (const words of ["d", "d web/a/b", "d web/A", "d web/"]) await fails(`${command} ${words}`.trim(), 2);
  });

  const asked: (string | undefined)[] = [];
  let answer: RestartAnswer = { schema: 1, restarted: ["db"], waiting: ["app"] };
  const restart = ({ container, recreate }: RestartTarget) => {
    asked.push(recreate ? `${container} anew` : container);
    return Promise.resolve(answer);
  };
  const ending = new AbortController();
  const serving = serveRestarts(
    { deviceId: "d", bus, workloads: { restart }, clock: systemClock, log: silentLogger },
    ending.signal,
  );
  stack.defer(() => (ending.abort(), serving));
  await bus.flush(30_000);

  await t.step("prints the device's answer, and records every request that it has sent", async () => {
    assertMatch(await succeeds(`${command} d web`), /^web\/db restarted on d\nweb\/app stopped on d; it starts once/);
    answer = { schema: 1, restarted: [], waiting: [], problem: { reason: "Busy", message: "web is switching" } };
    await fails(`${command} d web/app`, 4, "Cannot restart web/app on d: web is switching");
    for (const scope of [{ deviceId: "d" }, { deployment: "web" }]) {
      const { found } = await readRestarts(admin, scope);
      // Each command measures the server's time for itself, so a stall can reorder records that are this close.
      const outcomes = found.map(({ author, outcome }) => `${outcome} ${author.login}`).sort();
      assertEquals(outcomes, ["Refused admin", "Refused admin", "Restarted admin"]);
    }
  });
  await t.step("a device ignores a request with another reply subject, and refuses one that is late", async () => {
    const request = (atMs: number) => JSON.stringify({ schema: 1, deployment: "web", expiresAt: new Date(atMs) });
    const { connection } = admin.core;
    connection.publish(restartSubject("d"), request(Date.now() + 600_000), { reply: `${answerPrefix("other")}.x` });
    const options = { timeout: 60_000, noMux: true, reply: `${answerPrefix("d")}.x` };
    assertMatch(
      (await connection.request(restartSubject("d"), request(Date.now() - 60_000), options)).string(),
      /too late/,
    );
    assertEquals(asked, [undefined, "app"]);
  });
  await t.step("names --recreate if a container does not stay up, and passes that option on", async () => {
    await report(true, true);
    answer = { schema: 1, restarted: ["app"], waiting: [], problem: { reason: "Exited", message: "app exited" } };
    await fails(`${command} d web/app`, 1, "fleetctl restart d web/app --recreate");
    await fails(`${command} d web/app --recreate`, 1, "fleetctl logs d web/app");
    answer = { schema: 1, restarted: ["app"], waiting: [] };
    assertEquals(await succeeds(`${command} d web/app --recreate`), "web/app recreated on d\n");
    assertEquals(asked.slice(2), ["app", "app anew", "app anew"]);
    const { found } = await readRestarts(admin, { deviceId: "d" });
    const outcomes = found.filter(({ recreate }) => recreate).map(({ outcome }) => outcome);
    assertEquals(outcomes.sort(), ["Failed", "Restarted"]);
  });
  await t.step("warns of a container that the device has killed", async () => {
    answer = { schema: 1, restarted: ["app"], waiting: [], killed: ["app"] };
    await fails(`${command} d web`, 0, "web/app restarted on d", "warning: web/app was killed, because it had not");
  });
  await t.step("says that the restart goes on if the device answers during a long stop", async () => {
    answer = { schema: 1, restarted: [], waiting: ["app"], stopSecondsLeft: 565 };
    assertEquals(
      await succeeds(`${command} d web`),
      "web on d is still stopping, which may take another 565 s, and then starts again: fleetctl describe device d\n",
    );
    const { found } = await readRestarts(admin, { deviceId: "d" });
    assertEquals(found.filter(({ outcome }) => outcome === "Begun").length, 1);
  });
});
