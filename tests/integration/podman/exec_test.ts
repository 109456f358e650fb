/** `fleetctl exec` with a real NATS server and a real Podman. The lab's scenario `support` covers a real terminal. */
import { randomBytes } from "node:crypto";
import { assert, assertEquals, assertMatch } from "@std/assert";
import { PodmanOutput } from "../../../agent/logs/container_output.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { PodmanExec } from "../../../agent/podman/exec/podman_exec.ts";
import { labelsOf } from "../../../agent/workloads/container_labels.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { MemoryStdio, startSupportDevice } from "../../../testing/agent/support_device.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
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
  const id = (await podman.podman("run", "-d", "--name=web.app", ...labels, image, "sleep", "3600")).stdout.trim();
  const commands = new PodmanExec(socket);
  const engine = new PodmanEngine(socket, { commands });
  const own = new PodmanOutput({ socket, deviceId: "d", fileSystem: osFileSystem });
  const { fleetctl, writePermissions } = await startSupportDevice(stack, { own, exec: commands });
  await writePermissions('{"exec": true}');
  const start = (script: string, flags: string[] = [], stdio?: MemoryStdio) =>
    fleetctl(["exec", ...flags, "d", "web/app", "--", "sh", "-c", script], stdio);
  const run = async (...args: Parameters<typeof start>) => {
    const { exited, stdio, terminal } = start(...args);
    return { code: await exited, out: String(stdio.stdout.bytes), err: stdio.stderr.bytes + terminal.stderr };
  };
  const untilOutput = async (script: string, isStalled = false) => {
    const running = start(script);
    running.stdio.stdout.isStalled = isStalled;
    await waitUntil("output", () => running.stdio.stdout.bytes.length > 0);
    return running;
  };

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
    else assertMatch(err, /left input unread/);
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
  await t.step("ends the command and its children when the client has gone", async () => {
    const { exited, interrupt } = await untilOutput("sleep 777 & echo started; wait");
    interrupt();
    assertEquals(await exited, 130);
    await waitUntil("the command's end", async () => !(await run("busybox ps")).out.includes("sleep 777"));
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
  await t.step("lets the agent stop and remove the container although the reader has stalled", async () => {
    await engine.start(id);
    const { exited, terminal } = await untilOutput("busybox yes", true);
    await run("true");
    await engine.stop(id, true);
    await engine.remove(id);
    assertEquals(await exited, 5);
    assertMatch(terminal.stderr, /the container is being stopped/);
  });
});
