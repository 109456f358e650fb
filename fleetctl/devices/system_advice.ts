/**
 * What the person on call does next about the system upgrades of a device.
 *
 * @module
 */
import type { SystemUpgradeReason } from "../../contracts/system_upgrade.ts";
import type { Advice } from "../advice.ts";
import type { DeviceView } from "./device_view.ts";

const MEND =
  "another run installs a mended version; on the device, as root: apt-get --fix-broken install   # says what is in the way";
const SIMULATE =
  "on the device, as root: apt-get -s full-upgrade   # names what stands in the way; hold, pin or mend it";

/** First steps where a hand is needed; the others go away by themselves, or are looked up. */
const STEPS: Readonly<Partial<Record<SystemUpgradeReason, string>>> = {
  DiskFull: "make room on the file system that the error names: apt-get clean; apt autoremove --purge   # old kernels",
  ReadOnlyFileSystem:
    "on the device, as root: dmesg   # a disk that went read-only is about to fail; mount what is (not mounted)",
  DpkgBroken: MEND,
  UpgradeFailed: MEND,
  UpgradeTimedOut: MEND,
  AuditFailed: MEND,
  SimulationFailed: SIMULATE,
  ProtectedRemoval: SIMULATE,
  IndexRefreshFailed: "mend or remove the source that does not answer: /etc/apt/sources.list*",
  SignatureInvalid: "bring the repository's new keyring to the device",
  RebootRefused: "on the device, as root: systemd-inhibit --list   # who keeps it from the reboot that is due",
};

/**
 * An advice when the latest system upgrade has failed; an earlier one is made up for by a later success.
 *
 * @param view Everything that is known of the device
 */
export function systemAdvice({ device, systemUpgrades }: DeviceView): Advice[] {
  const latest = systemUpgrades.found.find(({ status }) => status.kind === "value")?.status;
  if (latest?.kind !== "value" || latest.value.phase !== "failed") return [];
  const { error, reason = "Internal" } = latest.value;
  const step = STEPS[reason as SystemUpgradeReason];
  return [{
    code: "SystemUpgradeFailed",
    problem: `Its last system upgrade failed (${reason})${error === undefined ? "" : `: ${error}`}`,
    steps: [
      step ?? `docs/operations/system-upgrades.md says what ${reason} needs`,
      `then another run, since none is tried again: fleetctl task run NAME --group GROUP -l device-id=${device.metadata.name}`,
    ],
  }];
}
