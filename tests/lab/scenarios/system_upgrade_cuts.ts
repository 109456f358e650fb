/**
 * Cuts of power while a device upgrades its system: at moments that the device itself holds until the
 * power is gone. Afterwards it boots, has its agent, and says how the attempt ended; the next run puts everything in order.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { LabPackage } from "../apt_repository.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { assertSound, type Scenario } from "../scenario.ts";
import { type AptLab, FAST_APT, packagePair, withApt } from "../system_upgrade_lab.ts";

/** A moment at which the power of a device goes, and what must follow. */
interface SystemCut {
  readonly moment: "simulating" | "unpacking" | "configuring" | "auditing" | "rebooting" | "stopping" | "starting";
  readonly what: string;
  /** How the attempt ends. */
  readonly end: string;
  /** How the next run ends. */
  readonly next: string;
}

const INTERRUPTED = "failed Interrupted";
const UPGRADED = "succeeded Upgraded";
const NOTHING = "succeeded NothingToDo";

const CUTS: readonly SystemCut[] = [
  { moment: "simulating", what: "right after a new package index was fetched", end: INTERRUPTED, next: UPGRADED },
  { moment: "unpacking", what: "while dpkg unpacks", end: INTERRUPTED, next: UPGRADED },
  { moment: "configuring", what: "while dpkg configures", end: INTERRUPTED, next: "succeeded Rebooted" },
  { moment: "auditing", what: "right before the record", end: INTERRUPTED, next: NOTHING },
  { moment: "rebooting", what: "right after the record", end: UPGRADED, next: NOTHING },
  { moment: "stopping", what: "in the middle of the shutdown", end: UPGRADED, next: NOTHING },
  { moment: "starting", what: "in the boot that follows", end: UPGRADED, next: NOTHING },
];

/** Where a device has the moment at which it waits for the end, until its next boot. */
const MOMENT = "/run/lab-moment";
const HELD = "/run/lab-held";
const CONFIGURED = "/run/lab-configured";
/** Large enough to be caught while it is unpacked. */
const PAYLOAD_BYTES = 32 * 1_024 * 1_024;

/* They stand in front of the real programs in the updater's PATH, and wait at the moment that was asked for. */
const PROGRAMS: Readonly<Record<string, string>> = {
  // Stops dpkg when it has begun to write a file.
  "lab-catch": `until [ -e /srv/lab-app/payload.dpkg-new ]; do sleep 0.05; done
/usr/bin/systemctl kill --signal=STOP 'fleet-system-upgrade-*'; touch ${HELD}`,
  "lab-hold": `if [ "$(cat ${MOMENT} 2>/dev/null)" = "$1" ]; then touch ${HELD}; sleep 3600; fi`,
  "apt-get": `case "$*" in *--simulate*) lab-hold simulating ;; esac; exec /usr/bin/apt-get "$@"`,
  // The updater alone asks it for states.
  "dpkg-query": `if [ -e ${CONFIGURED} ]; then case "$*" in *Status-Abbrev*) lab-hold auditing ;; esac; fi
exec /usr/bin/dpkg-query "$@"`,
  "systemctl": `if [ "$1" = reboot ]; then lab-hold rebooting; fi; exec /usr/bin/systemctl "$@"`,
};
const SLOW_STOP = `[Service]
ExecStart=/bin/sleep infinity
ExecStop=/usr/local/sbin/lab-hold stopping
TimeoutStopSec=1h
[Install]
WantedBy=multi-user.target
`;

/** What is upgraded. apt gives its scripts a PATH of its own. */
function application(version: string, moment?: SystemCut["moment"]): LabPackage[] {
  return packagePair({
    name: "lab-app",
    version,
    postinst: `/usr/local/sbin/lab-hold configuring; touch ${CONFIGURED}`,
    ...(moment === "unpacking" ? { payloadBytes: PAYLOAD_BYTES } : {}),
  });
}

async function prepare(lab: LabFleet): Promise<void> {
  for (const [name, script] of Object.entries(PROGRAMS)) {
    await lab.device.write(`/usr/local/sbin/${name}`, `#!/bin/sh\n${script}\n`, "0755");
  }
  await lab.device.write("/etc/systemd/system/lab-slow-stop.service", SLOW_STOP);
  await lab.device.sh("systemctl daemon-reload; systemctl enable --quiet --now lab-slow-stop.service");
}

/** Switches the device off at a moment, and on again. */
async function cutAt({ moment, what }: SystemCut, { lab }: AptLab): Promise<void> {
  const { device, kind } = lab;
  if (moment === "starting") {
    await waitUntil("the device to go down", () => !device.isOn, 60_000 * kind.patience);
    // It lets us in long before its updater has started.
    await device.boot();
  } else {
    if (moment === "unpacking") await device.sh("systemd-run --quiet lab-catch");
    await waitUntil(
      what,
      async () => (await device.exec(["test", "-e", HELD])).code === 0,
      60_000 * kind.patience,
      kind.quickLookIntervalMs,
    );
  }
  await device.cut();
  await device.boot();
}

/** How often a run has begun to change packages, in all boots. */
async function timesBegun({ lab }: AptLab, runId: string): Promise<number> {
  const log = `journalctl -q -o cat -u fleet-system-upgrade-${runId}.service`;
  return Number(await lab.device.sh(`${log} | grep -c '^Started ' || true`));
}

async function round(apt: AptLab, cut: SystemCut, version: string): Promise<void> {
  const { lab } = apt;
  const { device } = lab;
  await apt.repository.add(...application(version, cut.moment));
  // As on a device that has never asked for packages: nothing is there that a new index could replace.
  await device.sh(`rm -rf /var/lib/apt/lists/*; sync -f /; echo ${cut.moment} >${MOMENT}`);
  const attempt = await apt.request();
  await cutAt(cut, apt);
  const status = await apt.ended(attempt, cut.end);
  await assertSound(lab, "1.0.0");
  // The same intent again: it never runs twice.
  await apt.send(attempt);
  const next = await apt.request();
  if (cut.next !== NOTHING) await apt.reboots();
  await apt.ended(next, cut.next);
  await assertSound(lab, "1.0.0");
  assertEquals([await apt.version("lab-app"), await device.sh("dpkg --audit")], [version, ""]);
  assertEquals((await apt.status(attempt))?.transitions, status.transitions);
  assertEquals(await timesBegun(apt, attempt.runId) <= 1, true, "the run has begun twice");
}

/** Cuts the power at every moment of a system upgrade. */
export const systemUpgradeCuts: Scenario = {
  name: "apt-power-cuts",
  title: "a system upgrade ends correctly after a power cut at any moment, and the next run repairs the rest",
  options: { updaterBounds: FAST_APT },
  async run(lab, note) {
    await prepare(lab);
    await withApt(lab, application("1.0"), async (apt) => {
      for (const [index, cut] of CUTS.entries()) {
        const startMs = performance.now();
        await round(apt, cut, `${index + 2}.0`);
        note(`${cut.moment}_s`, Math.round((performance.now() - startMs) / 1_000));
      }
    });
  },
};
