// Run by Node in a folder where the package is installed: what the examples do not cover.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createServer } from "node:net";
import { resolve } from "node:path";
import { stdout } from "node:process";
import * as fleet from "@nationtech/harmony-fleet";
import * as systemd from "@nationtech/harmony-fleet/systemd";

const fs = fleet.osFileSystem;
await fleet.makeDirectoryDurably(fs, "state/deep", 0o700);
await fleet.replaceFile(fs, "state/file", new Uint8Array(3), { mode: 0o600 });
const failing = () => Promise.reject(new Error("the writer failed"));
await assert.rejects(fleet.replaceFileWith(fs, "state/file", { mode: 0o600 }, failing), /the writer failed/);
assert.equal(await fleet.selectLink(fs, "state/link", "file"), true);
assert.equal((await fs.readFile("state/link", 3)).length, 3);
await assert.rejects(fs.remove("state/deep"), { code: "E_FS_EISDIR" });

const reboot = { allowedGroups: ["shops"], targetSelector: { matchLabels: {} }, deadlineSeconds: 3_600, rebootV1: {} };
const schedule = { schedule: { cron: "0 3 * * *" }, template: reboot };
assert.deepEqual(fleet.anyTaskRunSpec(reboot, ""), reboot);
assert.deepEqual(fleet.anyTaskScheduleSpec(schedule, ""), schedule);

const needsDeno = { code: "E_NEEDS_DENO" };
await assert.rejects(fleet.acquireLock("state/lock"), needsDeno);
assert.throws(() => systemd.createNotifier(), needsDeno);
assert.throws(() => systemd.notifierFromEnvironment(), needsDeno);
assert.throws(() => systemd.listenNotifications(resolve("state/notify")), needsDeno);
assert.deepEqual(readdirSync("state").sort(), ["deep", "file", "link"]);
assert.deepEqual(systemd.decodeNotification(systemd.encodeNotification({ ready: true })), { ready: true });

async function exchangeWith(serve, document, timeoutMs = 60_000) {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on("error", () => {}).unref()));
  await once(server.listen("state/socket"), "listening");
  return fleet.exchange("state/socket", document, { timeoutMs, maxBytes: 100_000 }).finally(() => server.close());
}
const large = { text: "x".repeat(90_000) };
assert.deepEqual(await exchangeWith((socket) => socket.pipe(socket), large), large);
await assert.rejects(exchangeWith((socket) => socket.destroy(), {}), { code: "E_SOCKET_CLOSED" });
await assert.rejects(exchangeWith((socket) => socket.end("x".repeat(100_001)), {}), { code: "E_SOCKET_TOO_LARGE" });
await assert.rejects(exchangeWith(() => {}, {}, 50), { code: "E_SOCKET_TIMEOUT" });
await assert.rejects(fleet.exchange("state/none", {}, { timeoutMs: 60_000, maxBytes: 2 }), {
  code: "E_SOCKET_UNREACHABLE",
});

stdout.write("passed on Node\n");
