import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { imagePath } from "./lab_image.ts";
import { deviceTest, hasTool, labProblem } from "./lab_machine.ts";
import { assertInterruptible, assertLeavesNothing } from "./leaves_nothing.ts";

const PROGRAM = fileURLToPath(new URL("./fixtures/boot_device.ts", import.meta.url));
const SYSTEM = "debian-12";
const problem = labProblem(SYSTEM);

deviceTest(`a run of the lab on ${SYSTEM} that is killed leaves no process and no control group`, problem, async () => {
  const directory = await assertLeavesNothing(PROGRAM, SYSTEM);
  const name = directory.slice(directory.lastIndexOf("/") + 1);
  for (const hierarchy of ["/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"]) {
    const group = await Deno.stat(`${hierarchy}/${name}`).catch(() => null);
    assertEquals(group, null);
  }
});

deviceTest(
  `a run of the lab on ${SYSTEM} that is interrupted stops its tests first, and leaves no process`,
  problem,
  () =>
    assertInterruptible({
      args: ["lab", "--system", SYSTEM, "good-upgrade"],
      image: imagePath(SYSTEM),
      until: "systemd-nspawn",
    }),
);

const makingProblem = problem ?? (hasTool("mmdebstrap") ? undefined : "needs mmdebstrap");

deviceTest(
  `a run of the lab on ${SYSTEM} that is interrupted while it builds the image leaves no process`,
  makingProblem,
  () => assertInterruptible({ args: ["lab", "--system", SYSTEM, "--images"], until: "mmdebstrap" }),
);
