/** The records of reads, restarts and join tokens, with the logins of a real control plane. */
import { assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { HELP_DESK_USER } from "../../../contracts/subjects.ts";
import { readActs } from "../../../fleet/access/read_acts.ts";
import { restartContainers } from "../../../fleet/requests/device_restart.ts";
import { ReplyTokens } from "../../../fleet/requests/help_desk_login.ts";
import { recordRead } from "../../../fleet/requests/request_records.ts";
import { readLogs } from "../../../fleet/requests/show_logs.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));

Deno.test("the history of a control plane", async (t) => {
  await using plane = await startControlPlane({ deviceIds: ["till"], helpDesk: true });
  const operator = await plane.connect("operator");
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  await (await operator.bucket(BUCKETS.deviceInfo)).put("till", bytesOf({ ...INFO, logs: true, restart: true }));
  const history = await operator.bucket(BUCKETS.taskHistory);
  const password = { file: `${plane.dir}/dashboard/help-desk-password` };
  const { core: sender } = await plane.open({ auth: { kind: "password", user: HELP_DESK_USER, password } });
  const viewer = await plane.connect("dashboard");
  const link = { sender, reader: viewer.core, tokens: new ReplyTokens() };
  const authorOf = (name: string) => ({ name, login: HELP_DESK_USER, command: "dashboard" });
  const actsOf = async (kind: string, sinceMs?: number) =>
    (await readActs(viewer, sinceMs)).found.filter((act) => act.kind === kind);
  const codeOf = async (request: () => Promise<unknown>) => (await assertRejects(request, FleetError)).code;
  const source = { device: "till", container: undefined, timeoutMs: 30_000 };
  const restart = { deviceId: "till", target: { deployment: "web" }, author: authorOf("cy"), timeoutMs: 30_000 };

  await t.step("has one read per caller, device, kind and hour", async () => {
    for (const [name, what] of [["ada", "logs"], ["ada", "logs"], ["ada", "usage"], ["bob", "logs"]] as const) {
      await recordRead(link, { device: "till", author: authorOf(name), what });
    }
    const reads = await actsOf("device");
    const texts = reads.map(({ action, author }) => `${author?.name} ${action}`);
    assertEquals([...new Set(texts)], ["ada LogsRead", "ada UsageRead", "bob LogsRead"]);
    // A new hour may begin between two reads.
    assertEquals(new Set(reads.map(({ at }, index) => at.slice(0, 13) + texts[index])).size, reads.length);
    assertEquals((await operator.space.extent(BUCKETS.taskHistory)).lastRevision, reads.length);
  });

  await t.step("is downloaded only from a given time on", async () => {
    assertEquals(await actsOf("device", Date.now() - 60_000), await actsOf("device"));
    assertEquals(await actsOf("device", Date.now() + 86_400_000), []);
  });

  await t.step("names join tokens by their ids", async () => {
    const fleetctl = (line: string) => succeeds(`--config ${plane.dir}/admins/admin/fleetctl.json ${line}`);
    const [id] = JSON.parse(await fleetctl("token create --group edge --out -")).token.split(".");
    for (const line of ["extend --uses 2", "revoke --dry-run", "revoke --yes"]) await fleetctl(`token ${line} ${id}`);
    assertEquals((await actsOf("token")).map(({ action, detail, name }) => [name, action, detail]), [
      [id, "Created", "1 device, group edge"],
      [id, "Extended", undefined],
      [id, "Revoked", undefined],
    ]);
  });

  await t.step("refuses a name that would make a record unreadable", async () => {
    const author = authorOf("a\nb");
    assertEquals(await codeOf(() => readLogs({ ...source, link, author }, {})), "E_NOT_RECORDED");
    assertEquals(await codeOf(() => restartContainers({ ...restart, author }, link)), "E_NOT_RECORDED");
  });

  await t.step("says what to run if the help desk's login may not write reads", async () => {
    const { core } = await plane.connectDevice("till");
    const read = { device: "till", author: authorOf("cy"), what: "logs" } as const;
    await assertRejects(() => recordRead({ ...link, sender: core }, read), FleetError, "install.sh --control-plane");
  });

  await t.step("keeps its last tenth free of reads, which refuses a help desk but no administrator", async () => {
    const { maxBytes } = await operator.space.usage(BUCKETS.taskHistory);
    for (let index = 0; index < 0.91 * maxBytes / 100_000; index++) {
      await history.put(`filler.${index}`, new Uint8Array(100_000));
    }
    const author = authorOf("cy");
    assertEquals(await codeOf(() => readLogs({ ...source, link, author }, {})), "E_NOT_RECORDED");
    const { core: admin } = await plane.connect("admin");
    // The device runs no agent, so this error shows that the request was sent.
    assertEquals(await codeOf(() => readLogs({ ...source, link: admin, author }, {})), "E_DEVICE_OFFLINE");
  });

  await t.step("refuses a help desk's restart once it is full", async () => {
    for (const sizeBytes of [100_000, 2_000, 20]) {
      await assertRejects(async () => {
        while (true) await history.put(`filler.${crypto.randomUUID()}`, new Uint8Array(sizeBytes));
      });
    }
    assertEquals(await codeOf(() => restartContainers(restart, link)), "E_NOT_RECORDED");
  });
});
