/**
 * The part `dead-containers` of `upgrade-trial`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { DEVICE_ID } from "../lab_fleet.ts";
import { shortTrial, UPGRADE_GUARD } from "./guard.ts";
import { NETWORK, type PatchedShop } from "./patched_shop.ts";

/** Podman answers with this runtime, so the agent becomes ready. The trial must leave it the time for that. */
const BREAK_RUNTIME = `mv /usr/bin/crun /usr/bin/crun.real
cat >/usr/bin/crun <<'END'
#!/bin/sh
[ "$1" != --version ] || exec crun.real --version
echo 'cannot set up the container' >&2
exit 1
END
chmod 755 /usr/bin/crun
install -D -m 644 /dev/stdin /usr/lib/${UPGRADE_GUARD.dropIn} <<'END'
${shortTrial(75)}END`;

/** A patch leaves the network alone, and breaks the container runtime. */
export async function deadContainers(fleet: PatchedShop): Promise<void> {
  const cause = "because no container could start: .*crun";
  await fleet.addNetwork("good", { postinst: BREAK_RUNTIME });
  await fleet.assertStops(new RegExp(`PackagesUndecided: .*${cause}`));
  await fleet.untilShown(["describe", "device", DEVICE_ID], new RegExp(`${NETWORK}=.*${cause}`));
  assertEquals(await fleet.lab.device.sh(`grep ^is_suspect= ${UPGRADE_GUARD.folder}/record`), "is_suspect=yes");

  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([NETWORK]);
}
