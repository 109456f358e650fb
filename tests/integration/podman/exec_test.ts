/** `fleetctl exec` with a real NATS server and a real Podman. The lab's scenario `support` covers a real terminal. */
import { randomBytes } from "node:crypto";
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { PodmanOutput } from "../../../agent/logs/container_output.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import hangUp from "../../../agent/podman/exec/hang_up.sh" with { type: "text" };
import { PodmanExec } from "../../../agent/podman/exec/podman_exec.ts";
import type { CommandSpec } from "../../../agent/podman/exec/port.ts";
import { labelsOf } from "../../../agent/workloads/container_labels.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { MemoryStdio, startSupportDevice } from "../../../testing/agent/support_device.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
/** Leaves `/tmp/committed` behind if it sees its input end. */
const RESTORE = 'trap "" HUP; echo started; while read -r row; do :; done; : >/tmp/committed';
const OWNER = {
  deviceId: "d",
  deploymentId: crypto.randomUUID(),
  deployment: "web",
  container: "app",
  generation: 1,
  specs: {},
};

Deno.test(`fleetctl exec${skipped}`, { ignore: missing !== undefined }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const podman = stack.adopt(await PodmanService.start(), (service) => service.close());
  const { image, socket } = podman;
  const labels = Object.entries(labelsOf(OWNER)).map(([key, value]) => `--label=${key}=${value}`);
  const settings = ["--name=web.app", "--env=PATH=/tmp/bin:/bin", ...labels];
  const id = (await podman.podman("run", "-d", ...settings, image, "sleep", "3600")).stdout.trim();
  const commands = new PodmanExec(socket);
  const engine = new PodmanEngine(socket, { commands });
  const own = new PodmanOutput({ socket, deviceId: "d", fileSystem: osFileSystem });
  const { fleetctl, service, stopAgent, writePermissions } = await startSupportDevice(stack, {
    own,
    exec: commands,
  });
  await writePermissions('{"exec": true}');
  const start = (script: string, flags: string[] = [], stdio?: MemoryStdio) =>
    fleetctl(["exec", ...flags, "d", "web/app", "--", "sh", "-c", script], stdio);
  const run = async (...args: Parameters<typeof start>) => {
    const { exited, stdio, terminal } = start(...args);
    return { code: await exited, out: String(stdio.stdout.bytes), err: stdio.stderr.bytes + terminal.stderr };
  };
  const untilOutput = async (script: string, isStalled = false, flags: string[] = []) => {
    const running = start(script, flags);
    running.stdio.stdout.isStalled = isStalled;
    await waitUntil("output", () => running.stdio.stdout.bytes.length > 0);
    return running;
  };
  const inside = async (script: string) => (await podman.podman("exec", id, "sh", "-c", script)).stdout;
  // Process 1 reaps nothing, so the list also shows every process that it has ever adopted.
  const leftovers = async () =>
    (await inside("exec busybox ps -o pid,ppid,args")).split("\n").slice(2, -2).map((line) => line.trim());
  const untilOnlyLeft = (...jobs: string[]) =>
    waitUntil("the command's end", async () => (await leftovers()).length === jobs.length, 30_000, 200).catch(
      async () => assertEquals(await leftovers(), jobs),
    );
  /** Starts a command whose input stays open. */
  const startRestore = async (flags: string[] = [], script = `cat | (${RESTORE})`) => {
    const stdio = new MemoryStdio();
    stdio.stdin.read = () => new Promise(() => {});
    const running = start(script, ["-i", ...flags], stdio);
    await waitUntil("the restore", () => stdio.stdout.bytes.length > 0);
    return running;
  };
  /** Starts a command, and returns once the agent has tried to end it after its first output. */
  const abandon = async (spec: CommandSpec) => {
    const command = await commands.start(id, spec, new AbortController().signal);
    const started = Promise.withResolvers<void>();
    const waiting = command.wait(async () => started.resolve());
    await started.promise;
    await Promise.all([assertRejects(() => waiting), command[Symbol.asyncDispose]()]);
  };
  const assertNotCommitted = async () => assertEquals(await inside("test -e /tmp/committed || echo no"), "no\n");

  await inside("busybox ln -s busybox /bin/gzip; busybox chmod 1777 /tmp");

  await t.step("keeps output and errors apart, and exits with the command's code", async () => {
    assertEquals(await run("echo é; cat; echo no >&2; exit 42"), { code: 42, out: "é\n", err: "no\n" });
    assertEquals(await fleetctl(["exec", "d", "web/app", "--", "missing"]).exited, 127);
    assertEquals(await run("busybox stty size", ["-t"]), { code: 0, out: "30 100\r\n", err: "" });
  });
  await t.step("passes binary input on until its end, without a terminal", async () => {
    const input = randomBytes(2_000_000);
    const { exited, stdio, terminal } = start("cat", ["-it"], new MemoryStdio(input));
    assertEquals(await exited, 0);
    assert(input.equals(stdio.stdout.bytes));
    assertMatch(terminal.stderr, /ignoring --tty/);
  });
  await t.step("exits with 0 only after complete output, if the command leaves its input unread", async () => {
    const input = new MemoryStdio(new Uint8Array(5_000_000));
    const { code, err, out } = await run("busybox head -c 1000000 /dev/zero", ["-i"], input);
    if (code === 0) assertEquals(out.length, 1_000_000);
    else assertMatch(err, /was cut off: (.* left input unread|Podman closed the connection)/);
  });
  await t.step("says that this machine's disk is full, and restores the terminal", async () => {
    const stdio = new MemoryStdio();
    const rawModes: boolean[] = [];
    stdio.stdin.isTerminal = () => true;
    stdio.stdin.read = () => new Promise(() => {});
    stdio.stdin.setRaw = (isRaw) => void rawModes.push(isRaw);
    stdio.stdout.write = () => Promise.reject(new Error("No space left on device"));
    const { code, err } = await run("echo lost", ["-it"], stdio);
    assertMatch(err, /this machine cannot write the output: No space left/);
    assertEquals([code, rawModes], [1, [true, false]]);
  });
  await t.step("refuses a container that is not the agent's", async () => {
    await podman.podman("create", "--name=web.foreign", image, "true");
    assertEquals(await fleetctl(["exec", "d", "web/foreign", "--", "true"]).exited, 3);
  });
  await t.step("runs the command as another user, and tells that user from the login's", async () => {
    const identity = "echo $(busybox id -u):$(busybox id -g)";
    for (const flags of [["--user", "7:8"], ["--user=7:8"], ["-u", "7:8"]]) {
      assertEquals(await run(identity, flags), { code: 0, out: "7:8\n", err: "" });
    }
    const asLogin = await run(identity, ["--user", "admin"]);
    assertEquals(asLogin.out, "0:0\n");
    assertMatch(asLogin.err, /--user admin names your NATS login/);
    assertMatch((await run("true", ["--user", "missing"])).err, /unable to find user missing/);
  });
  for (
    const script of [
      "sleep 777 & echo started; wait",
      "(sleep 777; sleep 778) | (echo started; cat; sleep 779); : >/tmp/committed",
      "echo started; while :; do sleep 777; done",
      "busybox head -c 3000000 /dev/urandom >/tmp/file; busybox tar -czf - -C /tmp file; true",
    ]
  ) {
    await t.step(`leaves process 1 nothing to adopt when the client of '${script}' has gone`, async () => {
      const { exited, interrupt, terminal } = await untilOutput(script, true);
      interrupt();
      assertEquals(await exited, 130);
      assertMatch(terminal.stderr, /The command in web\/app on d was cut off: fleetctl was interrupted/);
      await untilOnlyLeft();
      await assertNotCommitted();
    });
  }
  await t.step("ends another user's pipeline before its input when root withdraws the permission", async () => {
    const { exited, terminal } = await startRestore(["--user", "7"]);
    await writePermissions("{}");
    await service.enforcePermissions();
    await writePermissions('{"exec": true}');
    assertEquals(await exited, 6);
    assertMatch(terminal.stderr, /was cut off: the device does not allow it/);
    await untilOnlyLeft();
    await assertNotCommitted();
  });
  await inside(`printf '%s\\n' app:x:7:7::/:/bin/sh other:x:8:8::/:/bin/sh >>/etc/passwd; busybox mkdir /tmp/bin`);
  /** Puts a shell of the application's own first into its PATH. */
  const plantShell = async (script: string) => {
    await inside(
      `printf '%s\\n' '#!/bin/sh' '${script}' 'exec /bin/sh "$@"' >/tmp/bin/sh; busybox chmod +x /tmp/bin/sh`,
    );
    return { [Symbol.asyncDispose]: async () => void await inside("busybox rm /tmp/bin/sh") };
  };
  const su = (user: string, script: string) => `busybox su ${user} -c '${script}'`;
  for (
    const [who, script] of [
      ["the command", `exec ${su("app", `cat | (${RESTORE})`)}`],
      ["a child of the command", `${su("app", `cat | (${RESTORE})`)}; : >/tmp/committed`],
      ["the reader", `cat | ${su("app", RESTORE)}`],
      ["the writer", `${su("app", "cat")} | (${RESTORE})`],
      ["each end", `${su("app", "cat")} | ${su("other", RESTORE)}`],
    ] as const
  ) {
    await t.step(
      `ends a pipeline before its input, and without privileges, if ${who} has changed its user`,
      async () => {
        await using _ = await plantShell("busybox grep CapBnd /proc/$$/status >>/tmp/capabilities");
        await inside("busybox chmod 666 /tmp/capabilities");
        const { exited, interrupt } = await startRestore([], script);
        interrupt();
        assertEquals(await exited, 130);
        await untilOnlyLeft();
        await assertNotCommitted();
        assertEquals(
          await inside("busybox sort -u /tmp/capabilities"),
          await inside("busybox grep CapBnd /proc/1/status"),
        );
      },
    );
  }
  await t.step("runs nothing as another user at the word of a shell that is not root's", async () => {
    const spec = { command: ["/bin/sh", "-c", "echo; exec sleep 777"], stdin: false, user: "7" };
    await using _ = await plantShell("case $4 in FLEET*) busybox id -u >>/tmp/users; echo 0:0; echo 8:8 1; esac");
    await abandon(spec);
    await untilOnlyLeft();
    assertEquals(await inside("cat /tmp/users"), "7\n");
  });
  await t.step("leaves alone the jobs that have detached themselves", async () => {
    // The second job does what nohup does, which Debian's BusyBox lacks.
    const jobs = `busybox setsid /bin/sleep 701 & (trap "" HUP; exec /bin/sleep 702) & (/bin/sleep 703 &)`;
    const running = await untilOutput(`${jobs}; echo started; /bin/sleep 777; true`);
    const sleeps = async () =>
      (await leftovers()).flatMap((line) => /^\d+ +\d+ +\/bin\/sleep (\d+)$/.exec(line)?.[1] ?? []);
    await waitUntil("all jobs", async () => (await sleeps()).length === 4);
    running.interrupt();
    await running.exited;
    await untilOnlyLeft("701", "702", "703");
    assertEquals((await sleeps()).sort(), ["701", "702", "703"]);
  });
  await t.step("does not signal a job that its parent would never reap", async () => {
    const running = await untilOutput("/bin/sleep 704 & echo started; exec /bin/sleep 778");
    const has = async (command: string) => (await leftovers()).some((line) => line.endsWith(` ${command}`));
    await waitUntil("both programs", async () => await has("/bin/sleep 704") && await has("/bin/sleep 778"));
    running.interrupt();
    await running.exited;
    await waitUntil("the command's end", async () => !await has("/bin/sleep 778"), 30_000, 200);
    assert(await has("/bin/sleep 704"));
  });
  await t.step("leaves nothing stopped when the hang-up gives up", async () => {
    const running = await untilOutput("echo started; /bin/sleep 779; exec /bin/sleep 780", false, ["-u", "9"]);
    const states = async () => (await inside("exec busybox ps -o user,stat")).match(/(?<=^9 +)\w/gm);
    await waitUntil("the child", async () => (await states())?.length === 2);
    // A loop outruns the hang-up only by chance, so this one gives up in its first round.
    const impatient = hangUp.replace(/^ROUNDS_MAX=\d+/m, "ROUNDS_MAX=0").replace("kill -s INT", ":");
    await podman.podman("exec", "--user=9", id, "sh", "-c", impatient, "sh", "FLEET_EXEC_ID=");
    await waitUntil("the next command", async () => String(await states()) === "S", 30_000, 200);
    running.interrupt();
    await running.exited;
  });
  await t.step("does not exit with 0 when Podman's service restarts", async () => {
    const { exited } = await untilOutput("echo started; sleep 600");
    await podman.restart();
    assertEquals(await exited, 5);
  });
  await t.step("lets a crashed container end although the reader has stalled", async () => {
    const { exited } = await untilOutput("busybox yes", true);
    const inspect = async (field: string) =>
      (await podman.podman("inspect", `-f={{.State.${field}}}`, id)).stdout.trim();
    const pid = Number(await inspect("Pid"));
    assert(pid > 1);
    // By the end of another command, the output has filled every buffer.
    await run("true");
    Deno.kill(pid, "SIGKILL");
    await waitUntil("the container's exit", async () => await inspect("Status") === "exited", 60_000, 500);
    assertEquals(await exited, 5);
    assertMatch((await run("true")).err, /the container is not running/);
  });
  await t.step("keeps the input of a command open if it cannot end that command", async () => {
    await engine.start(id);
    await abandon({ command: ["busybox", "env", "-i", "sh", "-c", "echo; cat; : >/tmp/committed"], stdin: true });
    // Another command takes much longer than an end of input would take to arrive.
    await run("true");
    await assertNotCommitted();
    assertMatch((await leftovers()).join("\n"), / cat$/m);
  });
  await t.step("ends no input when the agent stops a container, even one without a shell", async () => {
    const { exited, terminal } = await startRestore();
    await inside("busybox rm /bin/sh");
    await engine.stop(id, true);
    assertEquals(await exited, 5);
    assertMatch(terminal.stderr, /was cut off: the container is being stopped/);
    await engine.start(id);
    await podman.podman("exec", id, "busybox", "ln", "-s", "busybox", "/bin/sh");
    await assertNotCommitted();
  });
  await t.step("lets the agent stop the container although the reader has stalled", async () => {
    const { exited, terminal } = await untilOutput("busybox yes", true);
    await run("true");
    await engine.stop(id, true);
    assertEquals(await exited, 5);
    assertMatch(terminal.stderr, /the container is being stopped/);
  });
  await t.step("has ended a command before its input by the time that the agent has stopped", async () => {
    await engine.start(id);
    const { exited } = await startRestore();
    await stopAgent();
    assertEquals(await leftovers(), []);
    await assertNotCommitted();
    assertEquals(await exited, 5);
  });
});
