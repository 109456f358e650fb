import { fileURLToPath } from "node:url";
import { deviceTest } from "../lab/lab_machine.ts";
import { assertInterruptible, assertLeavesNothing } from "../lab/leaves_nothing.ts";
import { vmImage } from "./vm_image.ts";
import { vmProblem } from "./vm_machine.ts";

const PROGRAM = fileURLToPath(new URL("./fixtures/boot_machine.ts", import.meta.url));
const SYSTEM = "debian-12";
const problem = vmProblem(SYSTEM);

deviceTest(
  `a run of machines in a machine with ${SYSTEM}: one that is killed leaves no process`,
  problem,
  async () => void await assertLeavesNothing(PROGRAM, SYSTEM),
);

deviceTest(
  `a run of machines in a machine with ${SYSTEM}: an interrupted one stops its tests first, and leaves no process`,
  problem,
  () => {
    const image = vmImage(SYSTEM).folder;
    return assertInterruptible({ args: ["vm", "--system", SYSTEM, "good-upgrade"], image, until: "qemu-system" });
  },
);
