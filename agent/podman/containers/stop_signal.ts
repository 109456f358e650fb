/**
 * Stops a container gracefully on a full disk, by sending the stop signal directly.
 *
 * Podman's `stop` fails on a full disk, because it writes to its database before it sends the signal. The agent can
 * briefly free some reserved disk space for Podman, but not for a whole `stop`. It freezes the containers while that
 * space is free, so that they do not fill it, and a frozen container cannot act on the signal.
 *
 * @module
 */
import { integer, object } from "../../../contracts/core/codec.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { isProcessGone } from "./dead_containers.ts";
import { containerPath, inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";

const POLL_MS = 100;

const inspectedStop = object({
  State: object({ Pid: integer(0) }),
  // Podman gives the signal as a number or as a name, depending on its version.
  Config: object({ StopSignal: (value) => String(value), StopTimeout: integer(0) }),
});

/** Sends a container its stop signal, and waits until its process has ended or its stop timeout has passed. */
export async function signalAndWait(
  api: Pick<PodmanApi, "ask">,
  id: string,
  clock: Clock,
  withRoom: WithRoom,
): Promise<void> {
  const found = await inspectContainer(api, id, inspectedStop);
  if (found === null || found.State.Pid === 0) return;
  const { Config, State } = found;
  // Podman can send the signal on a full disk, but it needs space to record that the exit is intended. Without that
  // record it would restart the container. `withRoom` provides the space.
  const query = { signal: Config.StopSignal };
  await withRoom(() =>
    api.ask({ what: `stop ${id.slice(0, 12)}`, method: "POST", path: `${containerPath(id)}/kill`, query })
  );
  const endsMs = clock.monotonicMs() + Config.StopTimeout * 1_000;
  while (!isProcessGone(State.Pid) && clock.monotonicMs() < endsMs) await clock.sleep(POLL_MS);
}
