import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { CALLOUT_HEARTBEAT_KEY } from "../../../fleet/logins/records.ts";
import { asAdmin, fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { adminLogin, installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventually } from "../../../testing/servers/nats/nats_cluster.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const test = sharedApiServer(installCrds);

test("a Device in the cluster is revoked, gets its name back after a reflash, and is replaced", async (server) => {
  await using plane = await startControlPlane({ joinTokens: true });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 100, 1);
  await using _ = await readyCallout(plane);
  const logins = await admin.bucket(BUCKETS.logins);
  await waitUntil("its heartbeat", () => logins.get(CALLOUT_HEARTBEAT_KEY));
  const ctl = `${asAdmin(plane)} --kubeconfig=${(await adminLogin(server)).kubeconfig}`;
  const setSecret = () => succeeds(`${ctl} secret set key --device pump-7 --from-file ${plane.caFile}`);
  const old = await JoiningDevice.withToken(plane, "--group pumps --uses 2 --require-approval");
  await succeeds(`${ctl} device approve ${await old.waitsAs()} --as pump-7 --label site=harbour`);
  await setSecret();
  await fails(`${ctl} device revoke pump-7`, 0, "rotate what it had: secret key of device pump-7");

  const reflashed = new JoiningDevice(plane, old.file);
  const id = await reflashed.waitsAs();
  await succeeds(`${ctl} device approve ${id}`);
  await fails(`${ctl} device replace pump-7 ${id} --keep-name`, 0, "fleetctl secret set key --device pump-7");
  assertEquals(await eventually("its name", () => reflashed.join()), "pump-7");
  assertEquals(await old.ask(), { state: "refused", reason: "Revoked" });
  assertEquals(await succeeds(`${ctl} get devices -o name`), "device/pump-7\n");
  const { metadata, spec } = JSON.parse(await succeeds(`${ctl} get device pump-7 -o json`));
  assertEquals([metadata.labels.site, spec], ["harbour", { groups: ["pumps"] }]);

  await setSecret();
  await fails(`${ctl} device replace pump-7 pump-8`, 0, "secret key of device pump-7 passed on to pump-8");
});
