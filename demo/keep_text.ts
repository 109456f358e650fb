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
  readonly natsUrl: string;
  readonly kubeconfig?: string | undefined;
}

/**
 * What to type in another terminal, line by line.
 *
 * @param fleet Where things stand
 */
export function keepText({ directory, manifests, configFile, natsUrl, kubeconfig }: KeptFleet): string {
  const kubectl = kubeconfig ? `  kubectl --kubeconfig ${kubeconfig} get fleet\n` : "";
  return `
The fleet keeps running until you press Ctrl-C here. In another terminal:

  export PATH=${directory}:$PATH FLEETCTL_CONFIG=${configFile}
  cd ${manifests}

  fleetctl get devices                        # list devices and their health
  fleetctl describe device device-3           # show one device's upgrade history
  fleetctl get releases                       # show rollout progress
  fleetctl watch devices                      # follow changes
${kubectl}
  fleetctl delete release agent-2-0           # the next priority wins: device-2 returns to 1.3.0;
                                              # the others stay, since their next release has failed on them
  fleetctl apply -f agent-2-0.yaml            # upgrade device-2 to 2.0.0 again

  fleet-updater status --root ${directory}/d1   # local status (d1 to d5)
  tail -f ${directory}/d1/updater.log           # updater and agent logs

The password for fleetctl is in a file next to its configuration. NATS listens on ${natsUrl}.
`;
}
