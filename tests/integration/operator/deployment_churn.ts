/**
 * Changes to deployments and devices at random, and what every device must be assigned in the end.
 *
 * @module
 */
import { place } from "../../../contracts/resources/placement.ts";
import { removalId } from "../../../fleet/deployments/removal.ts";
import type { ScriptedWorkloads } from "../../../testing/scripted/scripted_workloads.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import type { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";

/** For the operators: no device falls silent, although heartbeats are rare. */
export const PATIENT = { bounds: { heartbeatIntervalMs: 30_000, staleAfterMs: 600_000, lostAfterMs: 1_200_000 } };

const SITES = ["basel", "bern", "chur"];
const GROUPS = ["edge", "core"];

/** Changes a world, the same for the same seed. */
export class DeploymentChurn {
  readonly agents: ScriptedWorkloads[] = [];
  readonly #world: InProcessFleet;
  readonly #ids: readonly string[];
  readonly #random: () => number;
  /** Never changed after it is there, and placed on every device. */
  static readonly KEPT = "kept";

  constructor(world: InProcessFleet, ids: readonly string[], seed: number) {
    this.#world = world;
    this.#ids = ids;
    this.#random = seededRandom(seed);
  }

  #pick<T>(items: readonly T[]): T {
    const item = items[Math.floor(this.#random() * items.length)];
    if (item === undefined) throw new RangeError("nothing to pick from");
    return item;
  }

  /** Starts the devices, each in the group `all`, and makes the deployment that stays. */
  async begin(): Promise<void> {
    for (const id of this.#ids) {
      await this.#world.store.create("Device", { name: id, labels: {}, spec: { groups: ["all"] } });
      this.#world.device(id, { heartbeatMs: 20_000 });
      this.agents.push(this.#world.workloads(id));
    }
    await this.#world.deployment(DeploymentChurn.KEPT, { allowedGroups: ["all"], soakSeconds: 0 });
  }

  /** Makes one change. */
  async step(): Promise<void> {
    const name = this.#pick(["a", "b", "c", "d"]);
    switch (Math.floor(this.#random() * 5)) {
      case 0:
        await this.#world.store.delete("FleetDeployment", name);
        break;
      case 1:
      case 2: {
        const image = `registry.example/app:${Math.floor(this.#random() * 3)}`;
        const stored = await this.#world.store.get("FleetDeployment", name);
        await this.#world.deployment(name, {
          // An edit that leaves no target would otherwise wait for an hour.
          acknowledgedHold: removalId((stored?.metadata.generation ?? 0) + 1),
          allowedGroups: [this.#pick(GROUPS)],
          targetSelector: this.#random() < 0.5 ? {} : { matchLabels: { site: this.#pick(SITES) } },
          soakSeconds: 0,
          podmanV0: { containers: [{ name: "app", image }] },
        });
        break;
      }
      default: {
        const groups = GROUPS.filter(() => this.#random() < 0.5);
        await this.#world.groups(this.#pick(this.#ids), ["all", ...groups], { site: this.#pick(SITES) });
      }
    }
  }

  /** What each device must run now, by the one rule of placement. */
  async #wanted(): Promise<Map<string, string[]>> {
    const deployments = await this.#world.store.list("FleetDeployment");
    const devices = await this.#world.store.list("Device");
    return new Map(devices.map(({ metadata, spec }) => {
      const subject = { groups: spec.groups, labels: metadata.labels ?? {} };
      const placed = deployments.filter((deployment) => place(deployment.spec, subject).placed);
      return [
        metadata.name,
        placed.map((one) => `${one.metadata.name} ${one.spec.podmanV0.containers[0]?.image}`).sort(),
      ];
    }));
  }

  /** Waits until every device runs that by entries that its generation counts, and every deployment counts its targets. */
  async settled(): Promise<void> {
    const wanted = await this.#wanted();
    for (const agent of this.agents) {
      const isRight = async () =>
        agent.images.join() === wanted.get(agent.id)?.join() && await this.#world.isTold(agent.id, agent.running);
      await waitUntil(`${agent.id} to run ${wanted.get(agent.id)}`, isRight, 60_000);
    }
    for (const { metadata: { generation, name } } of await this.#world.store.list("FleetDeployment")) {
      const targets = [...wanted.values()].filter((entries) =>
        entries.some((entry) => entry.startsWith(`${name} `))
      ).length;
      await this.#world.untilDeployment(name, { targets, ready: targets, observedGeneration: generation }, 60_000);
    }
  }
}
