import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { createHash } from "node:crypto";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { API_PREFIX, RESTORE_HOLD_STREAM, streamName } from "../../../contracts/subjects.ts";
import { AdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { bytes } from "../../../testing/bytes.ts";
import { fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { findOldestServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { startNatsServer, startShippedServer } from "../../../testing/servers/nats/nats_server.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

interface Saved {
  name: string;
  sha256?: string;
  config: Record<string, unknown>;
}

const denied = (user: string, subject: string) => ({
  user,
  password: "p",
  permissions: { publish: { deny: subject } },
});
const OWN_STREAMS = [RESTORE_HOLD_STREAM, ...BUCKET_SPECS.map(({ name }) => streamName(name))]
  .flatMap((name) => [`${API_PREFIX}.*.*.${name}`, `$JS.SNAPSHOT.RESTORE.${name}.*`]);
const USERS = [
  { user: "admin", password: "p" },
  { user: "narrow", password: "p", permissions: { publish: { allow: OWN_STREAMS } } },
  denied("no-restore", `${API_PREFIX}.STREAM.RESTORE.${streamName(BUCKETS.taskPlan)}`),
  denied("no-chunks", `$JS.SNAPSHOT.RESTORE.${streamName(BUCKETS.taskPlan)}.*`),
  denied("no-delete", `${API_PREFIX}.STREAM.DELETE.${streamName(BUCKETS.resources)}`),
];

Deno.test("a restore that this server or login cannot finish deletes nothing", async (t) => {
  await using temporary = await tempFolder();
  const { dir } = temporary;
  await using stack = new AsyncDisposableStack();
  const server = await startShippedServer({ config: `authorization: ${JSON.stringify({ users: USERS })}` });
  stack.defer(() => server.stop());
  const auth = { kind: "password", user: "admin", password: { value: "p" } } as const;
  const bus = new AdminBus(await connectBus({ servers: [server.url], name: "test", auth }));
  stack.defer(() => bus.close());
  await Deno.writeTextFile(`${dir}/password`, "p", { mode: 0o600 });
  const nats = (user = "admin") => `--server ${server.url} --user ${user} --password-file ${dir}/password nats`;
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const plans = await bus.bucket(BUCKETS.taskPlan);
  await plans.put("before", bytes("x".repeat(10_000)));
  await succeeds(`${nats()} backup ${dir}/backup`);
  await plans.delete("before");
  await plans.put("since", bytes("y"));
  const streams = async () => (await bus.core.apiCall(`${API_PREFIX}.STREAM.NAMES`, null, "list streams")).streams;
  const before = await streams();

  const [manifestFile, archiveFile] = [`${dir}/backup/backup.json`, `${dir}/backup/${BUCKETS.taskPlan}.tar.s2`];
  const [manifest, archive] = [await Deno.readTextFile(manifestFile), await Deno.readFile(archiveFile)];
  /** Rewrites the backup with checksums that match, as if it had been made that way. */
  const rewrite = async (data: Uint8Array, change: (named: (name: string) => Saved, all: Saved[]) => void) => {
    const backup = JSON.parse(manifest);
    const named = (name: string) => backup.buckets.find((saved: Saved) => saved.name === name);
    named(BUCKETS.taskPlan).sha256 = createHash("sha256").update(data).digest("hex");
    change(named, backup.buckets);
    await Deno.writeFile(archiveFile, data);
    await Deno.writeTextFile(manifestFile, JSON.stringify(backup));
  };
  const refuses = (title: string, prepare: () => Promise<void>, code: number, text: string, user?: string) =>
    t.step(title, async () => {
      await prepare();
      await fails(`${nats(user)} restore ${dir}/backup --replace`, code, text);
      assertEquals([await streams(), (await plans.get("since"))?.value], [before, bytes("y")]);
    });
  const withArchive = (data: Uint8Array) => () => rewrite(data, () => {});
  const withConfig = (name: string, config: object) => () =>
    rewrite(archive, (named) => Object.assign(named(name).config, config));

  await refuses("a truncated archive", withArchive(archive.subarray(0, archive.length / 2)), 1, "restore task-plan");
  await refuses("a damaged archive", withArchive(archive.with(40, ~(archive[40] ?? 0))), 1, "nothing was deleted");
  if (/^2\.1[0-4]\./.test(bus.core.connection.info?.version ?? "")) {
    const newer = withArchive(bytes("\0\0\0\0NATSARC1"));
    for (const user of ["admin", "narrow"]) {
      await refuses(`a newer format, as ${user}`, newer, 1, "needs nats-server 2.15 or newer", user);
    }
  }
  await refuses("too little disk", withConfig(BUCKETS.taskPlan, { max_bytes: 2 ** 52 }), 1, "more of file storage");
  const huge = withConfig(BUCKETS.deviceHeartbeat, { max_bytes: 2 ** 52 });
  await refuses("too little memory", huge, 1, "more of memory storage");
  await refuses("an unknown setting", withConfig(BUCKETS.desiredState, { retention: "x" }), 1, "restore desired-state");
  const twice = () => rewrite(archive, (named, all) => all.push(named(BUCKETS.taskPlan)));
  await refuses("a bucket that is listed twice", twice, 2, "lists task-plan twice");
  for (const { user } of USERS.slice(2)) {
    await refuses(`the login ${user}`, withArchive(archive), 6, "nothing was deleted", user);
  }

  await t.step("the leftovers of an interrupted rehearsal do not block the next one", async () => {
    await bus.core.apiCall(
      `${API_PREFIX}.STREAM.CREATE.FLEET_RESTORE_TRIAL_1`,
      { name: "FLEET_RESTORE_TRIAL_1" },
      "create a stream",
    );
    await succeeds(`${nats()} restore ${dir}/backup --replace`);
    await succeeds(`${nats()} resume`);
    assertEquals([await streams(), await plans.get("since")], [before, null]);
  });

  await t.step("an empty server always has a stream from the first trial on, so that it keeps its folder", async () => {
    for (const name of before as string[]) {
      await bus.core.apiCall(`${API_PREFIX}.STREAM.DELETE.${name}`, null, "delete");
    }
    const events: string[] = [];
    bus.core.connection.subscribe(`${API_PREFIX}.STREAM.*.*`, {
      callback: (_, message) =>
        void (message.string() !== "?" && events.push(message.subject.split("STREAM.")[1] ?? "")),
    });
    await bus.core.connection.flush();
    await succeeds(`${nats()} restore ${dir}/backup`);
    await bus.core.connection.flush();
    const first = events.find((event) => event.startsWith("CREATE")) ?? "";
    assert(events.indexOf(first.replace("CREATE", "DELETE")) > events.indexOf(`CREATE.${RESTORE_HOLD_STREAM}`));
    await succeeds(`${nats()} resume`);
    assertEquals(await streams(), before);
  });

  await t.step("a login that is limited to the fleet's streams restores with a warning, and resumes", async () => {
    await plans.put("since", bytes("y"));
    const { code, err } = await fleetctl(`${nats("narrow")} restore ${dir}/backup --replace`);
    assertStringIncludes(err, "warning: restoring without a rehearsal");
    assertEquals(code, 0, err);
    await succeeds(`${nats("narrow")} resume`);
    assertEquals([await streams(), await plans.get("since")], [before, null]);
  });
});

const oldest = await findOldestServer();

Deno.test({
  name: `a dry run warns if the server is too old for the backup${oldest ? "" : " (skipped: needs nats-server 2.10)"}`,
  ignore: oldest === null,
  async fn() {
    await using temporary = await tempFolder();
    await using stack = new AsyncDisposableStack();
    const server = await startNatsServer({ program: oldest ?? "" });
    stack.defer(() => server.stop());
    const bus = new AdminBus(await connectBus({ servers: [server.url], name: "test", auth: { kind: "none" } }));
    stack.defer(() => bus.close());
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
    const [nats, folder] = [`--server ${server.url} nats`, `${temporary.dir}/backup`];
    await succeeds(`${nats} backup ${folder}`);
    const restore = `${nats} restore ${folder} --replace`;
    const own = await fleetctl(`${restore} --dry-run`);
    assertEquals([own.code, own.err.includes("warning")], [0, false], own.err);

    const newer = bytes("\0\0\0\0NATSARC1");
    const backup = JSON.parse(await Deno.readTextFile(`${folder}/backup.json`));
    const plans = backup.buckets.find(({ name }: Saved) => name === BUCKETS.taskPlan);
    plans.sha256 = createHash("sha256").update(newer).digest("hex");
    await Deno.writeFile(`${folder}/${BUCKETS.taskPlan}.tar.s2`, newer);
    await Deno.writeTextFile(`${folder}/backup.json`, JSON.stringify(backup));
    const problem = "the backup needs nats-server 2.15 or newer, and this server is 2.10.";
    const { code, err } = await fleetctl(`${restore} --dry-run`);
    assertStringIncludes(err, `warning: the restore would fail: ${problem}`);
    assertEquals(code, 0);
    await fails(restore, 1, problem);
  },
});
