/** `fleetctl top` against a real server. `podman/podman_engine_test.ts` covers real containers. */
import { assertEquals } from "@std/assert";
import { serveUsage } from "../../../agent/usage/usage_service.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { UsageAnswer } from "../../../contracts/devices/usage.ts";
import { READ_ONLY_USER } from "../../../contracts/subjects.ts";
import { fleetAccounts } from "../../../fleetctl/nats/accounts.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));
const MIB = 1_024 * 1_024;

Deno.test("fleetctl top", async (t) => {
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
  const report = async (usage?: boolean) =>
    await (await admin.bucket(BUCKETS.deviceInfo)).put("d", bytesOf({ ...INFO, usage }));
  const bus = stack.adopt(await openTestBus(server, { auth: auth("d"), deviceId: "d" }), (opened) => opened.close());
  const file = stack.adopt(await Deno.makeTempFile(), (path) => Deno.remove(path));
  await Deno.writeTextFile(file, "x");
  const as = (user: string) => `--server ${server.url} --user ${user} --password-file ${file} top d`;
  const command = as("admin");

  await t.step("says at once why a device cannot answer", async () => {
    await fails(command, 3, "no agent has reported");
    await report();
    await fails(command, 1, "too old");
    await report(true);
    await fails(as(READ_ONLY_USER), 6, "read-only login");
    await fails(command, 5, "Cannot measure the usage of d: it is offline");
  });

  const bare = { schema: 1, at: "2026-06-01T00:00:00.000Z", containers: [] };
  let answer: UsageAnswer = bare;
  const clock = new FakeClock();
  const answerWith = (figures: Partial<UsageAnswer>) => (answer = { ...bare, ...figures }, clock.advance(60_000));
  const ending = new AbortController();
  const measure = () => Promise.resolve(answer);
  const serving = serveUsage({ deviceId: "d", bus, measure, clock, log: silentLogger }, ending.signal);
  stack.defer(() => (ending.abort(), serving));
  await bus.flush(30_000);

  await t.step("prints the figures as a table or as JSON, and tells an unknown one from 0", async () => {
    await answerWith({
      cores: 4,
      loadHundredths: 105,
      memoryTotalBytes: 2_048 * MIB,
      memoryAvailableBytes: 512 * MIB,
      diskTotalBytes: 8_192 * MIB,
      diskFreeBytes: 0,
      containers: [
        { deployment: "web", name: "app", cpuMillicores: 998, memoryBytes: 60 * MIB, memoryLimitBytes: 64 * MIB },
        { deployment: "web", name: "db", cpuMillicores: 0 },
      ],
    });
    assertEquals((await succeeds(command)).split("\n"), [
      "Load:          1.05 on 4 cores",
      "Memory:        512.0 MiB available of 2.0 GiB",
      "Disk:          0 B free of 8.0 GiB",
      "CONTAINER    CPU    MEMORY     LIMIT",
      "web/app    99.8%  60.0 MiB  64.0 MiB",
      "web/db      0.0%   unknown         -",
      "",
    ]);
    assertEquals(JSON.parse(await succeeds(`${command} -o json`)), answer);
  });
  await t.step("escapes the control characters of a device's problem in every format", async () => {
    await answerWith({ problem: "no \u001b[2J\u009bPodman" });
    for (const format of ["table", "json", "yaml", "jsonpath={.problem}"]) {
      const printed = await succeeds(`${command} -o ${format}`);
      assertEquals([/Podman/.test(printed), /[^\n -~]/.test(printed)], [true, false], printed);
    }
  });
});
