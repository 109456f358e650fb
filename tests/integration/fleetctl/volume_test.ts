/** `fleetctl volume` on a real NATS server, mostly with a scripted device at the other end of its streams. */
import { Buffer } from "node:buffer";
import { createHash, randomBytes } from "node:crypto";
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { Transfers } from "../../../agent/support/volume_stream.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { instantAt } from "../../../contracts/core/formats.ts";
import { DEPLOYMENT_ROLLOUT_PREFIX } from "../../../contracts/deployments/deployment_rollout.ts";
import { READ_ONLY_USER } from "../../../contracts/subjects.ts";
import type { StreamEnding } from "../../../contracts/support/documents.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { aborted } from "../../../lib/async.ts";
import { type Stream, StreamEnded } from "../../../lib/bus/stream/stream.ts";
import { startSupportDevice } from "../../../testing/agent/support_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { asAdmin, fleetctl } from "../../../testing/fleetctl/run_command.ts";
import { sampleArchive, sampleTar, ScriptedVolumeDevice } from "../../../testing/fleetctl/scripted_volume_device.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const VOLUMES = [
  { type: "named", source: "data", target: "/data" },
  { type: "bind", source: "/srv/x", target: "/x" },
] as const;
const PREVIOUS = { deployment: "web", volumes: ["data"], displacedAt: "2027-02-01T09:00:00.000Z" };
const ARCHIVE = await sampleArchive({ content: randomBytes(600_000) });
const SHA256 = createHash("sha256").update(ARCHIVE).digest("hex");

/** A fleet with the device `d1` and the deployment `web`, and an empty folder for archives. */
async function openFleet(stack: AsyncDisposableStack) {
  const plane = stack.use(await startControlPlane());
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  await store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
  const podmanV0 = { containers: [{ name: "app", image: "registry.example/app:1", volumes: [...VOLUMES] }] };
  const spec = { ...deployment({ name: "web" }).spec, podmanV0, soakSeconds: 3_600 };
  await store.create("FleetDeployment", { name: "web", labels: {}, spec });
  const device = stack.use(await ScriptedVolumeDevice.start(bus, "d1"));
  const folder = `${plane.dir}/archives`;
  await Deno.mkdir(folder);
  /** Runs a command. Its exit code is 130 if an interrupt has made it throw. */
  async function run(line: string, terminal = new MemoryTerminal(), signal = new AbortController().signal) {
    const code = await fleetctl(`${asAdmin(plane)} ${line}`, { terminal, signal })
      .then(({ code }) => code, (error) => signal.aborted ? EXIT.interrupted : Promise.reject(error));
    return { code, out: terminal.stdout, err: terminal.stderr };
  }
  const files = () => Array.from(Deno.readDirSync(folder), ({ name }) => name);
  /** The actions in the device's history, oldest first. */
  const actions = async () => (await run("describe device d1")).out.match(/Volume\w+ \(.*?\)/g)?.reverse();
  return { actions, bus, device, file: `${folder}/web.tgz`, files, folder, run };
}

function answering(answer: boolean): MemoryTerminal {
  return Object.assign(new MemoryTerminal(), { answer });
}

function closing(reason: StreamEnding["reason"], message: string, details = {}) {
  return () => Promise.reject(new StreamEnded(reason, message, details));
}

Deno.test("an export writes a private file, says what it holds and leaves out, and appears in the history", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, files, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  device.plan.leftOut.push("an anonymous volume of app");

  assertEquals(await run(`volume export d1 web -o ${file} --dry-run`), {
    code: EXIT.ok,
    out: `Export from d1 (dry run): this would stop web while the device copies data, and write ${file}\n`,
    err: "fleetctl: the export leaves out an anonymous volume of app\n",
  });
  assertEquals((await run(`volume export d1 web -o ${file}`, answering(false))).code, EXIT.error);
  assertEquals([files(), device.transfers], [[], []]);

  const { code, out } = await run(`volume export d1 web -o ${file}`);
  assertEquals(code, EXIT.ok);
  assertMatch(out, /^exported data from d1 to \S+web\.tgz \(58\d\.\d KiB\)\nweb was stopped for 3\.4s\n$/);
  assertEquals(device.transfers, [{ export: { deployment: "web", declared: ["data"] } }]);
  assertEquals([files(), ((await Deno.stat(file)).mode ?? 0) & 0o777], [["web.tgz"], 0o600]);
  assertEquals(await Deno.readFile(file), new Uint8Array(ARCHIVE));

  const terminal = answering(true);
  await run(`volume export d1 web -o ${file}`, terminal);
  assertMatch(terminal.questions.join(), /and replace \S+web\.tgz/);
  assertMatch((await run("describe device d1")).out, /VolumeExport \(done\) +web; 2 times since/);
});

Deno.test("an export that has killed a container names it, replaces no file, and has its own exit code", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, files, folder, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  device.killed = ["app"];
  const first = await run(`volume export d1 web -o ${file}`);
  assertEquals([first.code, files()], [EXIT.killed, ["web.tgz"]]);
  assertMatch(
    first.err,
    /^fleetctl: web\/app on d1 did not stop in time and was killed, .* stopTimeoutSeconds; .* stopSignal.*\n$/,
  );

  await Deno.writeTextFile(file, "yesterday");
  const { code, out } = await run(`volume export d1 web -o ${file}`);
  const [beside] = /web\.killed-\d{8}T\d{6}Z\.tgz/.exec(out) ?? [];
  assertEquals([code, await Deno.readTextFile(file)], [EXIT.killed, "yesterday"]);
  assertEquals(await Deno.readFile(`${folder}/${beside}`), new Uint8Array(ARCHIVE));
  assertMatch((await run("describe device d1")).out, /VolumeExport \(done\) +web; killed app; 2 times/);
});

Deno.test("an export says so if the deployment is not ready afterwards", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  device.problem = "it is still starting";
  const { code, err, out } = await run(`volume export d1 web -o ${file}`);
  assertEquals([code, err], [
    EXIT.ok,
    "fleetctl: warning: web on d1 is not ready after the export: it is still starting\n",
  ]);
  assertMatch(out, /\nweb was stopped for at least 1\.2s\n$/);
});

Deno.test("an export needs neither a workload on the device nor a manifest", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  device.plan = { volumes: ["data"], leftOut: [], unused: [], jobs: [] };
  const { err } = await run(`volume export d1 web -o ${file}`);
  assertEquals(err, "fleetctl: the export leaves out the bind mount /srv/x of app\n");

  assertEquals((await run(`volume export d1 gone --volume data -o ${file}`)).code, EXIT.ok);
  assertEquals(device.transfers.at(-1), { export: { deployment: "gone", only: ["data"], declared: ["data"] } });
});

Deno.test("an export that fails or is interrupted leaves the earlier file, and no other", async () => {
  await using stack = new AsyncDisposableStack();
  const { actions, device, file, files, run } = await openFleet(stack);
  await Deno.writeTextFile(file, "yesterday");
  const fails = async (code: number, says: RegExp, signal?: AbortSignal) => {
    const result = await run(`volume export d1 web -o ${file}`, undefined, signal);
    assertEquals([result.code, result.out], [code, ""]);
    assertMatch(result.err, says);
    assertEquals([files(), await Deno.readTextFile(file)], [["web.tgz"], "yesterday"]);
  };
  device.archive = ARCHIVE.subarray(0, -1);
  await fails(EXIT.error, /^fleetctl: Cannot accept the archive that d1 has sent: it is cut short\n$/);
  device.before = { planned: closing("Busy", "the job migrate runs") };
  await fails(EXIT.conflict, /^fleetctl: Cannot export the volumes of web from d1: the job migrate runs\n$/);
  device.before = { end: closing("Interrupted", "the device's agent is stopping") };
  await fails(EXIT.unreachable, /^fleetctl: .*the device's agent is stopping\n$/);

  const interrupt = new AbortController();
  let deviceEnd: Stream | undefined;
  device.before = {
    end: (stream) => {
      deviceEnd = stream;
      interrupt.abort();
      return aborted(stream.ended);
    },
  };
  await fails(EXIT.interrupted, /^$/, interrupt.signal);
  await waitUntil("the device to hear of the interrupt", () => deviceEnd?.ended.aborted);
  assertEquals(await actions(), ["failed", "refused", "interrupted"].map((outcome) => `VolumeExport (${outcome})`));
});

Deno.test("an export that is cut off while the deployment starts keeps its whole archive", async () => {
  await using stack = new AsyncDisposableStack();
  const { actions, device, file, files, folder, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  const interrupt = new AbortController();
  const cuts = [
    [EXIT.ok, closing("Interrupted", "the device's agent is stopping")],
    [EXIT.interrupted, () => interrupt.abort()],
  ] as const;
  for (const [expected, cut] of cuts) {
    await Deno.writeTextFile(file, "yesterday");
    device.before.ended = async (stream) => {
      await waitUntil(
        "the archive",
        () => files().some((name) => Deno.statSync(`${folder}/${name}`).size === ARCHIVE.length),
      );
      await cut();
      await aborted(stream.ended);
    };
    const { code, err, out } = await run(`volume export d1 web -o ${file}`, undefined, interrupt.signal);
    const sha256 = createHash("sha256").update(await Deno.readFile(file)).digest("hex");
    assertEquals([code, files(), sha256], [expected, ["web.tgz"], SHA256]);
    assertMatch(out, /^exported data from d1 to /);
    assertEquals(err, "fleetctl: warning: d1 has not yet said whether web is ready after the export\n");
  }
  assertEquals(await actions(), ["VolumeExport (done)"]);
});

Deno.test("bad arguments and files are refused before the device is asked", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, files, folder, run } = await openFleet(stack);
  await Deno.writeFile(file, ARCHIVE.subarray(0, 1_000));
  await Deno.symlink(file, `${folder}/link`);
  for (
    const [line, code, says] of [
      [`export d1 web -o ${folder}/none/a.tgz`, EXIT.usage, /Cannot write \S+none\/a\.tgz: .*\(ENOENT\)\n/],
      [`export d1 web -o ${folder}`, EXIT.usage, /it is not a regular file/],
      [`export d1 web -o ${folder}/link`, EXIT.usage, /it is not a regular file/],
      ["export d1 web -o -", EXIT.usage, /--output must name a file/],
      [`export d1 web -o ${file} --volume /srv/x`, EXIT.usage, /--volume: .*a volume name/],
      ["import d1", EXIT.usage, /either --file or --undo/],
      [`import d1 -f ${file} --undo`, EXIT.usage, /cannot be used with/],
      [`import d1 -f ${folder} --yes`, EXIT.usage, /it is not a regular file/],
      [`import d1 -f ${folder}/none --yes`, EXIT.usage, /Cannot read \S+none: .*ENOENT/],
      [`import d1 -f ${file} --yes`, EXIT.error, /Cannot import \S+web\.tgz: it is cut short/],
    ] as const
  ) {
    const result = await run(`volume ${line}`);
    assertEquals(result.code, code, line);
    assertMatch(result.err, says);
    assertMatch(result.err, /^.*\n(Run with --help.*\n)?$/);
  }
  assertEquals([device.transfers, files().sort()], [[], ["link", "web.tgz"]]);
});

Deno.test("an export is refused during the device's soak, unless the device is held or retired", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, file, run } = await openFleet(stack);
  const since = instantAt(Date.now() - 630_000);
  const record = {
    schema: 1,
    releaseUid: crypto.randomUUID(),
    identity: "0".repeat(64),
    phase: "Canaries",
    rule: "CanariesFirst",
    startedAt: since,
    canaries: 1,
    canariesPassed: 0,
    members: [{ id: "d1", soak: { process: 1, since } }],
    inFlight: [],
    attempted: [],
  };
  await (await bus.bucket(BUCKETS.releaseRollout)).put(`${DEPLOYMENT_ROLLOUT_PREFIX}web`, bytesOf(record));
  const line = `volume export d1 web -o ${file} --dry-run`;
  const { code, err } = await run(line);
  assertEquals(code, EXIT.conflict);
  assertMatch(err, /in its soak .* try again in 4\dm\n$/);

  await run("device hold d1 --reason repair");
  assertEquals((await run(line)).code, EXIT.ok);
  await run("device unhold d1");
  await run("device retire d1");
  assertEquals((await run(`${line} --allow-running`)).code, EXIT.ok);
});

Deno.test("an export from a replaced device waits until the application has stopped, unless it may still run", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, run } = await openFleet(stack);
  device.archive = ARCHIVE;
  await run("device replace d1 d9");
  const line = `volume export d1 web -o ${file}`;

  const allowed = await run(`${line} --allow-running`);
  assertEquals(allowed.code, EXIT.ok);
  assertStringIncludes(allowed.err, "warning: d1 still runs web, so the export will lack what it writes later");

  const terminal = new MemoryTerminal();
  const exporting = run(line, terminal);
  await waitUntil("the wait", () => terminal.stderr.includes("waiting until it has stopped web for good"));
  assertEquals(device.transfers.length, 1);
  device.plan = { volumes: ["data"], leftOut: [], unused: [], jobs: [] };
  const { code, err } = await exporting;
  assertEquals([code, err.includes("warning")], [EXIT.ok, false]);
});

Deno.test("an import says what it replaces, needs a confirmation, and sends the archive", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, run } = await openFleet(stack);
  await Deno.writeFile(file, ARCHIVE);
  device.plan.jobs.push("migrate");
  const line = `volume import d1 -f ${file}`;

  assertEquals((await run(`${line} --dry-run`)).out.split("\n"), [
    "Import into d1 (dry run): this would replace the content of data with the export of web on till-7 at " +
    "2027-01-31T03:00:00.000Z",
    "  web stops for the swap, and starts again",
    "  these jobs run again: migrate",
    "  the present content is kept for 7 days, for --undo",
    "",
  ]);
  assertMatch((await run(line)).err, /confirm on a terminal, or pass --yes\n$/);
  assertEquals((await run(line, answering(false))).code, EXIT.error);
  assertEquals(device.transfers, []);

  const { code, out } = await run(line, answering(true));
  assertEquals([code, out], [EXIT.ok, "imported data into d1\nweb was stopped for 3.4s\n"]);
  // The archive's index claims 4,096 bytes in 2 files.
  const sizes = { dataBytes: 149 * 4_096, files: 4, sizeBytes: ARCHIVE.length };
  assertEquals(device.transfers, [{ import: { deployment: "web", volumes: ["data"], ...sizes, sha256: SHA256 } }]);
  assertEquals(device.archive, ARCHIVE);
  assertMatch(
    (await run("describe device d1")).out,
    /VolumeImport \(done\) +the export of web on till-7 at 2027-01-31/,
  );
});

Deno.test("an import warns of what is lost for good, also with --yes, and tells the device what it has shown", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, file, run } = await openFleet(stack);
  await Deno.writeFile(file, ARCHIVE);
  const warnings = async () => (await run(`volume import d1 -f ${file} --yes`)).err;

  device.plan = { ...device.plan, previous: { ...PREVIOUS, sha256: SHA256 } };
  assertMatch(await warnings(), /has written since then will be lost; --undo still brings back the content of data/);
  assertEquals(device.transfers.at(-1)?.previousAt, PREVIOUS.displacedAt);

  device.plan = { ...device.plan, unused: ["data"], previous: { ...PREVIOUS, sha256: "0".repeat(64) } };
  assertMatch(
    await warnings(),
    /discards the content of data from before the import at 2027-02-01.*\n.*not mount data/,
  );
});

Deno.test("an undo names the volumes and the date, and says that it keeps what it displaces", async () => {
  await using stack = new AsyncDisposableStack();
  const { device, run } = await openFleet(stack);
  device.plan = { ...device.plan, previous: { ...PREVIOUS, sha256: SHA256 } };
  const terminal = answering(true);
  const { code, err, out } = await run("volume import d1 --undo", terminal);
  assertEquals(terminal.questions, [
    `Undo on d1? This would bring back the content of data from before the import at ${PREVIOUS.displacedAt}.`,
  ]);
  assertStringIncludes(err, "the present content is kept for 7 days");
  assertEquals([code, out.split("\n")[0]], [EXIT.ok, "brought back the previous content of data on d1"]);
  assertEquals(device.transfers, [{ undo: true, previousAt: PREVIOUS.displacedAt }]);
  assertMatch((await run("describe device d1")).out, /VolumeUndo \(done\) +data/);
});

Deno.test("an import that ends badly says truthfully what has become of the volumes", async () => {
  await using stack = new AsyncDisposableStack();
  const { actions, device, file, run } = await openFleet(stack);
  await Deno.writeFile(file, ARCHIVE);
  const line = `volume import d1 -f ${file} --yes`;
  const mayHave = /d1 may have swapped the volumes; .* fleetctl volume import d1 --undo --dry-run\n/;
  const lost = closing("Interrupted", "the connection was lost");

  for (
    const [before, code, isUnknown] of [
      [{ planned: closing("Busy", "another export or import is under way") }, EXIT.conflict, false],
      [{ data: lost }, EXIT.unreachable, false],
      [{ swapping: closing("Failed", "the disk is full") }, EXIT.error, false],
      [{ swapping: lost }, EXIT.unreachable, true],
      [{ swapping: closing("NotAllowed", "root has ended it", { underWay: true }) }, EXIT.refused, true],
    ] as const
  ) {
    device.before = before;
    const result = await run(line);
    assertEquals([result.code, mayHave.test(result.err), result.out], [code, isUnknown, ""], result.err);
  }

  const interrupt = new AbortController();
  device.before = {
    swapping: (stream) => {
      interrupt.abort();
      return aborted(stream.ended);
    },
  };
  const interrupted = await run(line, undefined, interrupt.signal);
  assertEquals(interrupted.code, EXIT.interrupted);
  assertMatch(interrupted.err, mayHave);

  device.before = {};
  device.problem = "the job migrate exited with 1";
  const { code, err, out } = await run(line);
  assertEquals(code, EXIT.error);
  assert(out.startsWith("imported data into d1\n"));
  assertMatch(err, /migrate exited with 1\n.*run: fleetctl volume import d1 --undo\n$/);
  const outcomes = ["refused", "interrupted", "failed", ...Array(3).fill("outcome unknown"), "done"];
  assertEquals(await actions(), outcomes.map((outcome) => `VolumeImport (${outcome})`));
  assertMatch((await run("describe device d1")).out, /\(done\) .*; the deployment did not start with this data\n/);
});

Deno.test("the agent's service carries an archive both ways for a replaced device, given the grant and the login", async () => {
  await using stack = new AsyncDisposableStack();
  const tar = await sampleTar({ content: randomBytes(600_000) });
  let received: Uint8Array | undefined;
  const transfers: Transfers = {
    run: async (request, client) => {
      client.report({ step: "planned", plan: { volumes: ["data"], leftOut: [], unused: [], jobs: [] } });
      if (client.isDryRun) return;
      if (request.export !== undefined) {
        client.report({ step: "sending", tarBytes: tar.length });
        return await client.send(ReadableStream.from([new Uint8Array(tar)]));
      }
      received = new Uint8Array(Buffer.concat(await Array.fromAsync(client.receive())));
      client.report({ step: "ended" });
    },
  };
  const device = await startSupportDevice(stack, null, { transfers });
  const retired = { at: instantAt(Date.now()), replacedBy: "other" };
  const store = new EmbeddedStore(await device.admin.bucket(BUCKETS.resources));
  await store.create("Device", { name: "d", labels: {}, spec: { groups: [], retired } });
  const file = `${stack.use(await tempFolder()).dir}/web.tgz`;
  const lines = [`volume export d web --volume data -o ${file}`, `volume import d -f ${file} --yes`];
  const ends = async (code: number, says: RegExp, user?: string) => {
    for (const line of lines) {
      const { exited, terminal } = device.fleetctl(line.split(" "), undefined, user);
      assertEquals(await exited, code, terminal.stderr);
      assertMatch(terminal.stderr, says);
    }
  };

  await device.writePermissions('{"exec": true}');
  await ends(EXIT.ok, /^$/);
  assertEquals(received, await Deno.readFile(file));
  await ends(EXIT.refused, /read-only login/, READ_ONLY_USER);
  await device.writePermissions('{"exec": false}');
  await ends(EXIT.refused, /install\.sh --allow-exec\n$/);
});
