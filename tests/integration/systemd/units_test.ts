import { assert, assertEquals, assertLess, assertLessOrEqual } from "@std/assert";
import { fileURLToPath } from "node:url";
import {
  CONTAINER_STOP_MAX_S,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
} from "../../../contracts/core/limits.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { REBOOT_OVERDUE_MS } from "../../../fleet/liveness/ordered_reboot.ts";
import { UPDATER_SHUTDOWN_MS } from "../../../updater/commands/serve.ts";
import { SERVICE_RESTART_DELAY_MS } from "../../../updater/services/service_manager.ts";
import { REBOOT_UNDER_WAY_MS } from "../../../updater/system_upgrade/linux_host.ts";
import { canRun, tryProgram } from "../../../testing/run_program.ts";

const FOLDER = fileURLToPath(new URL("../../../deploy/systemd", import.meta.url));
const AGENT = "fleet-agent.service";
const UPDATER = "fleet-updater.service";

function hasAnalyze(): boolean {
  return canRun("systemd-analyze", ["--version"]);
}

async function analyze(args: readonly string[]): Promise<string> {
  const { code, out, err } = await tryProgram("systemd-analyze", args, {
    env: { LC_ALL: "C.UTF-8", SYSTEMD_COLORS: "0" },
  });
  return `${code}\n${out}${err}`;
}

async function settings(unit: string): Promise<Map<string, string>> {
  const lines = (await Deno.readTextFile(`${FOLDER}/${unit}`)).split("\n").filter((line) => /^[A-Z]/.test(line));
  return new Map(lines.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]));
}

/** Milliseconds of a time span as the units write it. */
function spanMs(text: string | undefined): number {
  const [, amount = "", unit = ""] = /^([0-9]+)(s|min)$/.exec(text ?? "") ?? [];
  return Number(amount) * (unit === "min" ? 60_000 : 1_000);
}

Deno.test("the agent's unit has the specified timeouts, and starts without the updater", async () => {
  const unit = await settings(AGENT);
  assertEquals(spanMs(unit.get("TimeoutStartSec")), SERVICE_START_TIMEOUT_MS);
  assertEquals(spanMs(unit.get("TimeoutStopSec")), SERVICE_STOP_TIMEOUT_MS);
  assertEquals(spanMs(unit.get("RestartSec")), SERVICE_RESTART_DELAY_MS);
  assertEquals([unit.get("Type"), unit.get("NotifyAccess"), unit.get("Restart")], ["notify", "main", "always"]);
  assertEquals([unit.get("User"), unit.get("StartLimitIntervalSec")], ["fleet-agent", "0"]);
  assertEquals(unit.get("ExecStart"), `${managedPaths().agentLink} --config ${managedPaths().agentConfig}`);
  assertEquals(unit.get("Wants"), UPDATER);
  for (const tie of ["Requires", "BindsTo", "PartOf", "Requisite"]) assert(!unit.has(tie), tie);
  // The directory goes with its unit: only the updater, which owns the socket, may name it.
  assert(!unit.has("RuntimeDirectory"));
});

Deno.test("the updater's unit owns the runtime directory, and stopping it stops nothing that it started", async () => {
  const unit = await settings(UPDATER);
  assertEquals([unit.get("RuntimeDirectory"), unit.get("RuntimeDirectoryPreserve")], ["harmony-fleet", "yes"]);
  assertEquals([unit.get("KillMode"), unit.get("Restart"), unit.get("StartLimitIntervalSec")], [
    "process",
    "always",
    "0",
  ]);
  // Configuration and journal errors of the program's exit codes.
  assertEquals(unit.get("RestartPreventExitStatus"), "78");
  assertLessOrEqual(UPDATER_SHUTDOWN_MS, spanMs(unit.get("TimeoutStopSec")));
});

Deno.test("a shutdown has time for the longest stop, and ends before anyone gives up on the reboot", async () => {
  const script = await Deno.readTextFile(`${FOLDER}/../containers/stop-containers.sh`);
  const requestS = Number(/^STOP_SECONDS=(\d+)$/m.exec(script)?.[1]);
  const unitMs = spanMs((await settings("../containers/fleet-containers-stop.service")).get("TimeoutStopSec"));
  assertLess(CONTAINER_STOP_MAX_S, requestS);
  assertLess(requestS * 1_000, unitMs);
  // Debian gives `user@.service`, which stops after the containers, two minutes.
  const shutdownMs = SERVICE_STOP_TIMEOUT_MS + unitMs + 2 * 60_000;
  assertLess(shutdownMs, Math.min(REBOOT_UNDER_WAY_MS, REBOOT_OVERDUE_MS));
});

Deno.test("neither unit needs a writable disk to start", async () => {
  for (const name of [AGENT, UPDATER]) {
    const unit = await settings(name);
    // systemd makes folders below /tmp and /var/tmp for them, up to 252 and 245.
    for (const setting of ["PrivateDevices", "PrivateTmp", "DynamicUser"]) {
      assert(!unit.has(setting), `${name} ${setting}`);
    }
    assertEquals(unit.get("DevicePolicy"), "closed");
    assertEquals(unit.get("TemporaryFileSystem")?.match(/\/[a-z/]+/g), ["/tmp", "/var/tmp"]);
  }
});

const skipped = hasAnalyze() ? "" : " (skipped: systemd-analyze is not installed)";

Deno.test({
  name: `systemd-analyze verify finds nothing wrong in the units${skipped}`,
  ignore: !hasAnalyze(),
  fn: async () => {
    const root = await Deno.makeTempDir();
    try {
      for (const folder of ["etc/systemd/system", "usr/local/bin", "usr/local/sbin"]) {
        await Deno.mkdir(`${root}/${folder}`, { recursive: true });
      }
      for (const path of ["usr/local/bin/fleet-agent", "usr/local/sbin/fleet-updater"]) {
        await Deno.writeTextFile(`${root}/${path}`, "#!/bin/sh\n", { mode: 0o755 });
      }
      for (const unit of [AGENT, UPDATER]) {
        await Deno.copyFile(`${FOLDER}/${unit}`, `${root}/etc/systemd/system/${unit}`);
      }
      const report = await analyze(["verify", `--root=${root}`, "--recursive-errors=no", AGENT, UPDATER]);
      assertEquals(report, "0\n");
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  },
});

for (const [unit, exposureMax] of [[AGENT, 2.0], [UPDATER, 5.0]] as const) {
  Deno.test({
    name: `systemd-analyze security: ${unit} has an exposure of at most ${exposureMax.toFixed(1)}${skipped}`,
    ignore: !hasAnalyze(),
    fn: async () => {
      const report = await analyze(["security", "--offline=yes", `${FOLDER}/${unit}`]);
      const exposure = Number(/exposure level for \S+: ([0-9.]+)/.exec(report)?.[1]);
      assertLessOrEqual(exposure, exposureMax, report);
    },
  });
}
