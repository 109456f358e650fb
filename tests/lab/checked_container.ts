/**
 * A container on a lab device whose health check a scenario can count and steer.
 *
 * @module
 */
import { DesiredStateWriter } from "../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "./lab_fleet.ts";
import { APP_IMAGE, askPodman, importAppImage } from "./lab_podman.ts";

const WAIT_MS = 90_000;
/** Prints the check's number, which Podman records only if it has run the check itself. */
const CHECK = "echo >>/check/count; busybox wc -l </check/count; [ ! -e /check/script ] || . /check/script";

const CONTAINER = containerOf("app", {
  image: APP_IMAGE,
  command: ["/bin/sh", "-c", "until [ -s /check/exit ]; do sleep 0.5; done; exit $(cat /check/exit)"],
  healthCheck: { command: ["/bin/sh", "-c", CHECK], intervalSeconds: 3, timeoutSeconds: 5, retries: 2 },
  tmpfs: [{ target: "/check", mode: "1777" }],
  stopTimeoutSeconds: 0,
  // A check inherits these settings.
  user: "1000:2000",
  env: { AWKWARD: '"],"env":[\\n é & },"root":{' },
  workingDir: "/bin",
  capabilities: { add: ["NET_ADMIN"], drop: ["CHOWN"] },
  ulimits: [{ name: "nofile", soft: 512, hard: 1_024 }],
  noNewPrivileges: true,
});

/** A part of Podman's description of a container. */
interface Inspected {
  readonly Id: string;
  readonly State: {
    readonly Pid: number;
    readonly Health: { readonly Status: string; readonly Log: readonly { readonly Output: string }[] | null };
  };
}

export class CheckedContainer {
  readonly path = "/libpod/containers/web-1.app";
  readonly #lab: LabFleet;

  private constructor(lab: LabFleet) {
    this.#lab = lab;
  }

  /** Deploys the container, and waits until the device reports it as ready. */
  static async deploy(lab: LabFleet): Promise<CheckedContainer> {
    await importAppImage(lab.device);
    await new DesiredStateWriter(lab.fleet.bus, DEVICE_ID).write([{ ...entryDocument(1, [CONTAINER]), schema: 6 }]);
    await untilReported(lab.fleet.bus, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
    return new CheckedContainer(lab);
  }

  async inspect(): Promise<Inspected> {
    return JSON.parse(await askPodman(this.#lab.device, `GET ${this.path}/json`));
  }

  /** Runs a script in the container's `/check`, without an exec session of Podman's. */
  async sh(script: string): Promise<string> {
    const { State } = await this.inspect();
    return await this.#lab.device.sh(`nsenter -t ${State.Pid} -U -m /bin/sh -e <<'EOF'\ncd /check\n${script}\nEOF`);
  }

  /** Makes every later check end with this script. */
  async checkWith(script: string): Promise<void> {
    await this.sh(`cat >next <<'END'\n${script}\nEND\nbusybox mv next script`);
  }

  async until(what: string, condition: () => Promise<boolean>): Promise<void> {
    await waitUntil(what, condition, WAIT_MS, 1_000);
  }

  async untilStatus(status: string): Promise<void> {
    await this.until(`the status ${status}`, async () => {
      const { State } = await this.inspect();
      return State.Pid > 0 && State.Health.Status === status;
    });
  }

  /** Waits until two checks in a row have begun and ended without Podman. */
  async untilPodmanIsSkipped(): Promise<void> {
    const before = await this.#checksBegun();
    await this.until("checks without Podman", async () => {
      const begun = await this.#checksBegun();
      return begun >= Math.max(before, ...await this.#podmanChecks()) + 3;
    });
  }

  /** Waits until Podman has run two more checks in a row, with no other check between them. */
  async untilPodmanChecks(): Promise<void> {
    const before = await this.#checksBegun();
    await this.until("Podman's own checks", async () => {
      const [first = 0, second] = (await this.#podmanChecks()).slice(-2);
      return first > before && second === first + 1;
    });
  }

  async #checksBegun(): Promise<number> {
    return Number(await this.sh("cat count | busybox wc -l"));
  }

  /** The numbers of the last checks that Podman has run. */
  async #podmanChecks(): Promise<number[]> {
    const { State } = await this.inspect();
    return (State.Health.Log ?? []).map(({ Output }) => parseInt(Output) || 0);
  }
}
