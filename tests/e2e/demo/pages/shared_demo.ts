/**
 * A demo that runs one page of the manual after another, because a start costs more than most pages do.
 *
 * Every page finds the same files and resources. Between two pages, the deployments are deleted with their history, and
 * the demo's own is applied anew. An upgrade or an edited device cannot be taken back without a trace, so a page that
 * changes anything but deployments is its demo's last.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../../contracts/buckets.ts";
import { historyFilter } from "../../../../contracts/history/history_records.ts";
import { openBus } from "../../../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../../../fleetctl/connection/settings.ts";
import { snapshotMap } from "../../../../lib/bus/snapshot_map.ts";
import { waitUntil } from "../../../../testing/wait_until.ts";
import { DemoProcess, type OtherTerminal } from "../demo_process.ts";

const IDENTITIES =
  "{range .items[*]}{.metadata.uid} {.metadata.generation} {.metadata.labels} {.metadata.annotations}{end}";

/** Prints something else once anything but a deployment has been created, edited or deleted. */
const SHOW_LASTING_STATE = `
  for kind in devices releases tasks schedules; do fleetctl get $kind -o jsonpath='${IDENTITIES}'; done
  fleetctl secret list`;

/** Where the copy of the first files is, as seen from the folder in which the commands run. */
const FIRST_FILES = "../first-files";

export class SharedDemo implements AsyncDisposable {
  /** The pages that have run on it, oldest first. */
  readonly pages: string[] = [];
  #firstState = "";

  private constructor(
    readonly flags: readonly string[],
    readonly demo: DemoProcess,
    readonly type: OtherTerminal,
  ) {}

  static async start(flags: readonly string[]): Promise<SharedDemo> {
    await using undo = new AsyncDisposableStack();
    const demo = undo.use(await DemoProcess.start(["--plain", "--skip-story", ...flags]));
    const shared = new SharedDemo(flags, demo, await demo.otherTerminal());
    assert(!demo.output.includes("WRONG"), demo.output);
    await shared.#run(`cp -a . ${FIRST_FILES}`);
    shared.#firstState = await shared.#run(SHOW_LASTING_STATE);
    undo.move();
    return shared;
  }

  /** Whether {@link reset} can make it the demo that a start with these flags would give. */
  async canServe(flags: readonly string[]): Promise<boolean> {
    if (flags.join() !== this.flags.join()) return false;
    return await this.#run(SHOW_LASTING_STATE) === this.#firstState;
  }

  /** Restores the first files, and replaces all deployments by a new copy of the demo's own. */
  async reset(): Promise<void> {
    await this.#run(`find . -mindepth 1 -delete; cp -a ${FIRST_FILES}/. .`);
    await this.#run("fleetctl get deployments -o name | xargs --no-run-if-empty fleetctl delete --yes");
    const isEmpty = async () => await this.#run("fleetctl get devices --containers --no-headers 2>/dev/null") === "";
    await waitUntil("the devices to remove their containers", isEmpty, 120_000, 1_000);
    await this.#forgetDeployments();
    await this.#run("fleetctl apply -f web.yaml; fleetctl wait deployment/web --for condition=Ready --timeout 5m");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.demo[Symbol.asyncDispose]();
  }

  /** The history of a deployment outlives it, and no command deletes that. */
  async #forgetDeployments(): Promise<void> {
    const configFile = await this.#run('printf %s "$FLEETCTL_CONFIG"');
    await using stack = new AsyncDisposableStack();
    const settings = await resolveConnection({ servers: [], configFile }, () => undefined);
    const bus = stack.adopt(await openBus(settings), (bus) => bus.close());
    const history = await bus.bucket(BUCKETS.taskHistory);
    for (const type of ["deployment-rollout", "deployment-change", "deployment-values"] as const) {
      const records = await snapshotMap(history, historyFilter(type));
      for (const key of records.keys()) await history.delete(key);
    }
  }

  async #run(commands: string): Promise<string> {
    const { code, output } = await this.type(commands);
    assertEquals(code, 0, `${commands}\n${output}`);
    return output;
  }
}
