import { assertEquals } from "@std/assert";
import { CALM } from "../../testing/conformance/service_subject.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { testServiceManager } from "../conformance/service_manager.ts";
import { LAB_SYSTEMS } from "./lab_image.ts";
import { deviceTest, labProblem } from "./lab_machine.ts";
import { createSystemdSubject, SharedDevice } from "./systemd_subject.ts";

for (const system of LAB_SYSTEMS) {
  const problem = labProblem(system);
  if (problem !== undefined) {
    deviceTest(`systemd adapter on ${system}`, problem, () => Promise.reject(new Error(problem)));
    continue;
  }
  const shared = new SharedDevice(system);
  testServiceManager(
    `systemd adapter on ${system}`,
    async (bounds) => createSystemdSubject(await shared.get(), bounds),
    { sharesDevice: true },
  );
  Deno.test(`systemd adapter on ${system}: a start limit in a drop-in never blocks the updater`, async () => {
    const device = await shared.get();
    await using subject = await createSystemdSubject(device, CALM);
    const folder = `/run/systemd/system/${subject.manager.unit}.d`;
    await device.sh(`mkdir ${folder}`);
    await device.write(`${folder}/limit.conf`, "[Unit]\nStartLimitIntervalSec=1h\nStartLimitBurst=1\n");
    await device.sh("systemctl daemon-reload");
    try {
      await subject.use({ does: "ready" });
      for (let round = 0; round < 3; round++) {
        assertEquals((await subject.manager.start()).kind, "ready", `round ${round}`);
        assertEquals(await subject.manager.stop(), { kind: "stopped" });
      }
      await subject.manager.leaveRunning();
      await waitUntil(
        "the start that nobody waits for",
        async () => (await subject.manager.show()).active === "active",
      );
    } finally {
      await device.sh(`rm -r ${folder}`);
    }
  });
  Deno.test.afterAll(() => shared[Symbol.asyncDispose]());
}
