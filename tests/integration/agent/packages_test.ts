import { readPackageVersions } from "../../../fleet/access/read_packages.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { dpkgStanza, writeDpkgStatus } from "../../../testing/samples/package_lists.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

Deno.test("an agent process publishes its packages, and again after dpkg has changed them", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.configure();
    await fixture.startReady();
    for (const version of ["3.0.14-1", "3.0.15-1"]) {
      await writeDpkgStatus(fixture.root, dpkgStanza("libssl3", version, "openssl"));
      await waitUntil(`a report of ${version}`, async () => {
        const { found } = await readPackageVersions(fixture.operator, "openssl");
        return found.get(DEVICE_ID)?.join() === version;
      }, 60_000);
    }
  }));
