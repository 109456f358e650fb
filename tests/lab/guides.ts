/**
 * Fresh machines on which a scenario types the commands of the manual's guides.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { freePort } from "../../testing/free_port.ts";
import type { ImageRegistry } from "../../testing/servers/podman/image_registry.ts";
import { firstMissingLine } from "../e2e/demo/page_examples.ts";
import type { Device } from "./device.ts";
import type { LabFleet } from "./lab_fleet.ts";
import { buildRelease } from "./lab_release.ts";
import { type } from "./root_shell.ts";

export const PRODUCTION_PAGE = "docs/start/production.md";
export const HOST = "nats.example.com";

/** The commands of a block that starts with `# On the`, and the output that the page shows right below it. */
interface Step {
  readonly commands: string;
  readonly shown: string;
}

export function readPage(path: string): string {
  return Deno.readTextFileSync(new URL(`../../${path}`, import.meta.url));
}

/** Moves the page's server to a free loopback port, for machines that share this one's network. */
function onLoopback(page: string): string {
  const port = freePort();
  return page.replaceAll(":4222", `:${port}`).replace(`--host ${HOST}`, `$& --listen 127.0.0.1 --port ${port}`);
}

/** Hands out the steps of a page in their order. */
export class GuideSteps {
  readonly left: Step[];

  constructor(page: string, { sharesNetwork = true } = {}) {
    const local = sharesNetwork ? onLoopback(page) : page;
    const blocks = local.matchAll(/```sh\n(# On the [^]*?)```(?:\s*```text\n([^]*?)```)?/g);
    this.left = Array.from(blocks, ([, commands = "", shown = ""]) => ({ commands, shown }));
  }

  /** @param where The machine that the step must name, such as `server` */
  next(where: string): Step {
    const step = this.left.shift() ?? { commands: "", shown: "" };
    assertMatch(step.commands, new RegExp(`^# On the ${where}\n`));
    return step;
  }
}

/** Types a step, compares its output with the page's, and returns that output. */
export async function follow(machine: Device, { commands, shown }: Step): Promise<string> {
  const output = await type(machine, `exec 2>&1\n${commands}`);
  const missing = firstMissingLine(shown.split("\n"), output);
  assertEquals(missing, undefined, `${commands}did not print what the page shows:\n${output}`);
  return output;
}

/** Returns a function that boots a machine with what the guides need. */
export async function prepareMachines(lab: LabFleet, stack: AsyncDisposableStack): Promise<() => Promise<Device>> {
  const release = `${lab.fleet.directory}/release`;
  await buildRelease(release);
  const binds = { "/root/release": release };
  return async () => {
    const machine = stack.use(await lab.kind.create({ system: lab.device.system, binds, sharesNetwork: true }));
    await machine.boot();
    await machine.exec(["systemctl", "is-system-running", "--wait"]);
    await machine.sh(`echo 127.0.0.1 ${HOST} >>/etc/hosts`);
    return machine;
  };
}

/** Lets such a machine run containers from a registry on this one. */
export async function trustRegistry(device: Device, { host }: ImageRegistry): Promise<void> {
  await device.write(
    "/etc/containers/registries.conf.d/lab.conf",
    `[[registry]]\nlocation = "${host}"\ninsecure = true\n`,
  );
  // A machine that shares this one's network has a read-only /proc/sys, so Podman cannot set its usual parameters.
  await device.sh("mkdir -p /etc/containers/containers.conf.d");
  await device.write("/etc/containers/containers.conf.d/lab.conf", "[containers]\ndefault_sysctls = []\n");
}
