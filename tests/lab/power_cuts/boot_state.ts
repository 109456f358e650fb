/**
 * What the disk of a device holds when it boots: the journal and the link as they are found, kept before the updater can
 * change them.
 *
 * @module
 */
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { LabFleet } from "../lab_fleet.ts";

const UNIT = "lab-boot-state.service";
const FOLDER = "/run/lab-boot-state";

const { journal, agentLink } = managedPaths();

const LINES = `[Unit]
Description=What the disk holds at boot
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'mkdir -p ${FOLDER}; cp -p ${journal} ${FOLDER}/journal; readlink ${agentLink} >${FOLDER}/link; :'
[Install]
WantedBy=sysinit.target
`;

/** Lets a device keep its state from its next boot on. */
export async function keepBootState({ device }: LabFleet): Promise<void> {
  await device.write(`/etc/systemd/system/${UNIT}`, LINES);
  await device.sh(`systemctl enable --quiet ${UNIT} && sync -f /`);
}

/** What a disk held. */
export interface BootState {
  /** The journal, as it stood in its file; empty when there was none. */
  readonly journal: string;
  /** Where the link led to. */
  readonly link: string;
}

/** What the disk held at the last boot. */
export async function bootState({ device, kind }: LabFleet): Promise<BootState> {
  await waitUntil(
    "the state at boot to be kept",
    async () => await device.property(UNIT, "ActiveState") === "active",
    60_000 * kind.patience,
    kind.lookIntervalMs,
  );
  return {
    // As it is: its last line feed belongs to it.
    journal: (await device.exec(["cat", `${FOLDER}/journal`])).stdout,
    link: await device.sh(`cat ${FOLDER}/link`),
  };
}
