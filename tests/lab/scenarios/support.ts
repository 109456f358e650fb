/**
 * An administrator reaches into a device that runs the real stack. The agent and `fleetctl` are compiled programs.
 *
 * @module
 */
import { assertEquals, assertGreater, assertMatch, assertNotMatch, assertStringIncludes } from "@std/assert";
import { buildLabProgram } from "../../../testing/builds/lab_program.ts";
import { type Link, type SlowLink, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { askPodman } from "../lab_podman.ts";
import { RealStack, STACK_NAME, STACK_PORT, STACK_TOOLS } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { assertEnd, type NoteFigure, type Scenario } from "../scenario.ts";
import { CutSessions } from "../cut_sessions.ts";
import { assertCutOff, assertExits, CUT_OFF, DB, Workstation } from "../workstation.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const FILE_BYTES = 100_000_000;
const CUT_EVERY_BYTES = 15_000_000;
/** 100 Mbit/s */
const LAN: Link = { bytesPerMs: 12_500, roundTripMs: 10 };
/** 64 kbit/s */
const NARROWBAND: Link = { bytesPerMs: 8, roundTripMs: 100 };

async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return Math.round(performance.now() - startMs);
}

async function install(lab: LabFleet, options: string): Promise<void> {
  const { code, stderr } = await lab.installAgain(options);
  assertEquals(code, 0, stderr);
}

async function queryInTerminal(admin: Workstation): Promise<void> {
  const session = `tty >tty; stty rows 30 cols 100; stty -g >before
    fleetctl exec -it ${DB} -- psql -P pager=off; echo code $?; stty -g >after`;
  await using window = await admin.openWindow(session);
  const { program: terminal, type } = window;
  await terminal.printed(/=# /);
  await type("select 6 * 7, count(*) from sales;\r", / 42 \|/);
  await type("\\! stty size\r", /30 100/);
  await admin.run('stty -F "$(cat tty)" rows 40 cols 120');
  await type("\\! until stty size | grep '4. 12.'; do sleep 1; done\r", /40 120[^]*=# /);
  await type("do $$ begin raise notice 'asleep'; perform pg_sleep(600); end $$;\r", /NOTICE: +asleep/);
  await type("\x03", /canceling statement[^]*=# /);
  await type("\\q\r", /code 0/);
  await assertExits(terminal, 0);
  await admin.run("cmp before after");
}

async function copyOverBreakingLink(admin: Workstation, link: SlowLink, note: NoteFigure): Promise<void> {
  const make = `cd /tmp; head -c ${FILE_BYTES} /dev/urandom >dump; sha256sum dump`;
  await admin.run(`fleetctl exec ${DB} -- sh -c '${make}' >dump.sha256; : >dump.tar`);
  const connections = link.connections;
  await using copy = admin.start(`exec fleetctl exec ${DB} -- tar -cf - -C /tmp dump >dump.tar`);
  for (let atBytes = CUT_EVERY_BYTES; atBytes < FILE_BYTES; atBytes += CUT_EVERY_BYTES) {
    const isDue = () => copy.hasEnded || Deno.statSync(`${admin.directory}/dump.tar`).size >= atBytes;
    await waitUntil(`${atBytes} bytes`, isDue, 120_000, 50);
    link.cut();
  }
  await assertExits(copy, 0);
  await admin.run("tar -xf dump.tar; sha256sum -c dump.sha256");
  assertGreater(link.connections - connections, 3);
  note("support_copy_reconnects", link.connections - connections);
}

async function pipeThroughCommands(admin: Workstation): Promise<void> {
  assertEquals(
    await admin.run(`fleetctl exec ${DB} -- sh -c 'echo out; echo err >&2; exit 42' >/dev/null`, 42),
    "err\n",
  );
  await admin.run(`head -c 5000000 dump >part; fleetctl exec -i ${DB} -- cat <part | cmp - part`);
  // Podman cuts the output of a command that leaves input unread. That must not look like a success.
  await admin.run(`! fleetctl exec -i ${DB} -- head -c 5000000 /tmp/dump <dump >cut || cmp cut part`);
}

async function loadPage(admin: Workstation): Promise<void> {
  await using forwarding = admin.start(`exec fleetctl port-forward ${DEVICE_ID} :${STACK_PORT}`);
  const [address] = await forwarding.printed(/localhost:\d+/);
  // These are more connections than a device allows at once, so each must give its stream back.
  const pages = await admin.run(`for n in $(seq 40); do curl -fsS --noproxy '*' http://${address}/; done`);
  assertEquals(pages.match(/<title>Shop<\/title>/g)?.length, 40);
  assertEquals([await forwarding.end("SIGINT"), forwarding.stderr], [0, ""]);
}

async function abandonCommands(admin: Workstation): Promise<void> {
  await admin.run(`fleetctl exec ${DB} -- yes piped | head -n 1`, 141);
  await admin.untilGone("yes piped");

  await using deaf = admin.start(`exec fleetctl exec ${DB} -- sh -c 'trap "" HUP; echo started; sleep 777'`);
  await deaf.printed(/started/);
  assertEquals(await deaf.end("SIGINT"), 130);
  await admin.untilGone("sleep 777");
}

async function interruptSessions(sessions: CutSessions): Promise<void> {
  await using restores = await sessions.startRestores();
  for (const { type } of restores.windows) await type("\x03", /was cut off/);
  await sessions.assertHarmless();
}

async function closeWindows(sessions: CutSessions): Promise<void> {
  await using restores = await sessions.startRestores();
  await using shell = await sessions.startShell();
  for (const { program } of [...restores.windows, shell]) await program.end("SIGKILL");
  await sessions.assertHarmless();
}

/** Silences the device's link for longer than a session waits. */
async function loseLink(admin: Workstation, sessions: CutSessions, link: SlowLink): Promise<void> {
  await using restores = await sessions.startRestores();
  await using shell = await sessions.startShell();
  {
    using _ = link.fallSilent();
    await shell.type("", /silent for 10 s; Ctrl-C ends the session/);
    await shell.type("select 1;\r\x03", /was cut off: you pressed Ctrl-C/);
    for (const { program } of restores.windows) await program.printed(/was cut off: the connection was lost/, 180_000);
  }
  await admin.run(`until fleetctl exec ${DB} -- true; do sleep 2; done`);
  await sessions.assertHarmless();
}

async function runAsRoot(admin: Workstation): Promise<void> {
  assertEquals(await admin.run(`fleetctl exec ${DB} -- id -un`), "postgres\n");
  await using root = admin.start(`exec fleetctl exec --user root ${DB} -- sh -c 'id -un; sleep 778 | cat'`);
  await root.printed(/^root$/m);
  assertEquals(await root.end("SIGINT"), 130);
  await admin.untilGone("sleep 778");
}

/** Follows the guide's recipe for a port that is not published. */
async function reachUnpublishedPort(admin: Workstation): Promise<void> {
  const command = `fleetctl exec -i ${DEVICE_ID} ${STACK_NAME}/api -- nc 127.0.0.1 8000`;
  await using socat = admin.start(`exec socat -d -d TCP-LISTEN:0,bind=127.0.0.1,fork "EXEC:${command}"`);
  const [, address] = await socat.printed(/listening on AF=2 (\S+)/);
  assertEquals(await admin.run(`curl -fsS --noproxy '*' http://${address}/api/version`), "1\n");
}

/** Follows the guide's recipe for the volume of a container that `exec` cannot enter. */
async function rescueVolume(admin: Workstation, stack: RealStack, fleetctl: Fleetctl): Promise<void> {
  const guide = await Deno.readTextFile(new URL("../../../docs/guides/support.md", import.meta.url));
  const manifest = (/^# rescue.yaml\n[^`]+/m.exec(guide)?.[0] ?? "")
    .replace("[shops]", `[${GROUP}]`)
    .replace("device-1", DEVICE_ID)
    .replace(/image: \S+/, `image: ${stack.registry.host}/${STACK_NAME}/db:1`);
  await Deno.writeTextFile(`${admin.directory}/rescue.yaml`, manifest);
  await fleetctl("apply", "-f", "rescue.yaml");
  await fleetctl("wait", "deployment/rescue", "--for", "condition=Ready", "--timeout", "120");
  assertEquals(await admin.run(`fleetctl exec ${DEVICE_ID} rescue/shell -- cat /volume/data/PG_VERSION`), "15\n");
  await fleetctl("delete", "deployment", "rescue", "--yes");
}

async function releaseWhileStalled(sessions: CutSessions, stack: RealStack, fleetctl: Fleetctl): Promise<void> {
  const { admin } = sessions;
  await using stalled = await admin.startStalled();
  await using _restores = await sessions.startRestores();
  await stack.release(fleetctl, { db: "2" });
  await assertCutOff(stalled, /the container is being stopped/);
  await sessions.assertNothingCommitted();
  assertEquals(await admin.run(`fleetctl exec ${DB} -- cat /app/version`), "2");
}

async function crashWhileStalled(admin: Workstation, { device }: LabFleet): Promise<void> {
  const mainPid = async (): Promise<number> =>
    JSON.parse(await askPodman(device, `GET /libpod/containers/${STACK_NAME}.db/json`)).State.Pid;
  await using stalled = await admin.startStalled();
  const pid = await mainPid();
  assertGreater(pid, 1);
  await device.sh(`kill -KILL ${pid}`);
  await waitUntil("the database's restart", async () => ![0, pid].includes(await mainPid()), 60_000, 1_000);
  await assertExits(stalled, CUT_OFF);
}

async function rebootWhileStalled(admin: Workstation, lab: LabFleet, note: NoteFigure): Promise<void> {
  const { device } = lab;
  await using stalled = await admin.startStalled();
  note("support_shutdown_ms", await elapsedMs(() => device.shutDown("reboot")));
  await assertExits(stalled, CUT_OFF);
  await device.boot();
  await lab.agentReady("1.0.0");
}

/** Releases the API while a command in the database's container fills the link in both directions. */
async function releaseOverFullLink(admin: Workstation, stack: RealStack, fleetctl: Fleetctl): Promise<void> {
  await admin.run(": >echoed");
  await using busy = admin.start(`exec fleetctl exec -i ${DB} -- cat </dev/zero >echoed`);
  await waitUntil("the link to fill", () => Deno.statSync(`${admin.directory}/echoed`).size > 50_000, 120_000);
  await stack.release(fleetctl, { api: "2", db: "2" });
  await busy.requireRunning();
}

async function upgradeWhileStalled(admin: Workstation, lab: LabFleet): Promise<void> {
  const artifact = await lab.publish({ version: "1.1.0", form: "compiled" });
  await using client = new StackClient(lab.device);
  await client.served("2");
  const sessions = new CutSessions(admin, client, "2");
  await using _restores = await sessions.startRestores();
  await using _shell = await sessions.startShell();
  await using stalled = await admin.startStalled();
  await assertEnd(lab, await lab.upgrade("1.1.0", artifact), { version: "1.1.0", phase: "complete" });
  await assertCutOff(stalled, /agent is stopping/);
  await admin.untilGone("yes stalled");
  await sessions.assertHarmless();
}

/** Checks that neither systemd nor Podman has given up waiting for a process, in any boot. */
async function assertNoStopTimedOut({ device }: LabFleet): Promise<void> {
  const journal = await device.sh("journalctl --no-pager -o cat");
  assertMatch(journal, /Reached target .*Shutdown/);
  const timeouts = journal.match(/^.*(timed out\. Killing|result 'timeout'|resorting to SIGKILL|did not die).*/gm) ??
    [];
  // No stream runs in the API's container. As process 1, the API ignores a SIGTERM that comes while Python is starting.
  assertEquals(timeouts.filter((line) => !line.includes(`failed to stop container ${STACK_NAME}.api `)), []);
}

export const SUPPORT: Scenario = {
  name: "support",
  title: "exec and port-forward reach the real stack over a link that breaks, and harm neither device nor application",
  options: { ...WORKLOAD_OPTIONS, form: "compiled" },
  tools: [...STACK_TOOLS, "gzip", "script", "socat"],
  async run(lab, note) {
    const { denoPath, fleet: { directory, server }, kind } = lab;
    await Deno.mkdir(`${directory}/bin`);
    const outPath = `${directory}/bin/fleetctl`;
    await buildLabProgram({ program: "fleetctl", version: "1.0.0", form: "compiled", outPath, denoPath });
    const admin = new Workstation(directory);
    await using stack = await RealStack.start(lab);
    await using lan = await startSlowLink(server.port, LAN);
    await using narrowband = await startSlowLink(server.port, NARROWBAND);
    const connectThrough = ({ port }: SlowLink) => install(lab, `--nats-server nats://${kind.hostAddress}:${port}`);
    await withOperator(lab, async (fleetctl) => {
      await stack.release(fleetctl);
      assertStringIncludes(await admin.run(`fleetctl exec ${DB} -- true`, 6), "install.sh --allow-exec");
      await install(lab, `--allow-exec --allow-port ${STACK_PORT}`);
      assertStringIncludes(await admin.run(`fleetctl port-forward ${DEVICE_ID} :22`, 6), "--allow-port");

      await connectThrough(lan);
      await using client = new StackClient(lab.device);
      await client.served("1");
      const sessions = new CutSessions(admin, client, "1");
      await sessions.prepare();
      await interruptSessions(sessions);
      await closeWindows(sessions);
      await runAsRoot(admin);
      await reachUnpublishedPort(admin);
      await rescueVolume(admin, stack, fleetctl);
      await loseLink(admin, sessions, lan);

      await queryInTerminal(admin);
      await loadPage(admin);
      await copyOverBreakingLink(admin, lan, note);
      await pipeThroughCommands(admin);
      await abandonCommands(admin);
      await sessions.assertHarmless();
      assertMatch(await fleetctl("describe", "device", DEVICE_ID), /Remote access: +exec, port 8080/);
      assertNotMatch(await fleetctl("describe", "device", DEVICE_ID, "-o", "json"), /psql/);

      await releaseWhileStalled(sessions, stack, fleetctl);
      await client.served("1");
      await crashWhileStalled(admin, lab);
      await client.served("1");
      await rebootWhileStalled(admin, lab, note);
      await client.served("1");

      await connectThrough(narrowband);
      await releaseOverFullLink(admin, stack, fleetctl);
      await client.served("2");
    });
    await connectThrough(lan);
    await upgradeWhileStalled(admin, lab);
    await assertNoStopTimedOut(lab);
  },
};
