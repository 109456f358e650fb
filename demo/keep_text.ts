/**
 * How to drive the fleet that `--keep` leaves running. Pure.
 *
 * @module
 */

/** Where things stand. */
export interface KeptFleet {
  readonly directory: string;
  readonly manifests: string;
  readonly configFile: string;
  /** Where the folders in `releases/` are served, and who signed that host's certificate. */
  readonly releasesUrl: string;
  readonly releasesCaFile: string;
  readonly natsUrl: string;
  readonly kubeconfig?: string | undefined;
  /** Whether the story has run. Its releases then exist beside `agent`. */
  readonly hasToldStory: boolean;
}

const EARLIER_RELEASES = `
  fleetctl delete release agent               # the next priority wins: 1.3.0 on device-2, 1.1.0 on the others
  fleetctl apply -f agent.yaml                # upgrade them to 2.0.0 again
`;

/**
 * What to type in another terminal, line by line.
 *
 * @param fleet Where things stand
 */
export function keepText(fleet: KeptFleet): string {
  const { directory, manifests, configFile, releasesUrl, releasesCaFile, natsUrl, kubeconfig } = fleet;
  const kubectl = kubeconfig ? `  kubectl --kubeconfig ${kubeconfig} get fleet\n` : "";
  return `
The fleet keeps running until you press Ctrl-C here. In another terminal:

  export PATH=${directory}:$PATH FLEETCTL_CONFIG=${configFile}
  export RELEASES=${releasesUrl} FLEETCTL_REGISTRY_CA_FILE=${releasesCaFile}
  cd ${manifests}

Then follow docs/start/first-application.md, or look around:

  fleetctl status                             # what needs you now
  fleetctl get devices                        # list devices and their health
  fleetctl describe device device-3           # show one device's upgrade history
  fleetctl watch devices                      # follow changes
${kubectl}${fleet.hasToldStory ? EARLIER_RELEASES : ""}
  fleet-updater status --root ${directory}/d1   # local status (d1 to d5)
  tail -f ${directory}/d1/updater.log           # updater and agent logs

The password for fleetctl is in a file next to its configuration. NATS listens on ${natsUrl}.
`;
}
