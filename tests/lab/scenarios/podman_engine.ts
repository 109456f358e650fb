/**
 * The agent's engine on each system's own Podman, rootless, by the conformance suite of the port.
 *
 * @module
 */
import { assertMatch } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import type { EngineContainer } from "../../../agent/podman/port.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { ENGINE_SUITE, type EngineWorld } from "../../conformance/container_engine.ts";
import type { LabFleet } from "../lab_fleet.ts";
import {
  APP_IMAGE,
  appLayer,
  askPodman,
  importAppImage,
  networkNames,
  PODMAN_STORAGE,
  podmanSocket,
  startRegistry,
} from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";

/** Runs a shell command in a container. */
async function execute({ device }: LabFleet, { id }: EngineContainer, script: string): Promise<void> {
  const command = { Cmd: ["/bin/sh", "-c", script] };
  const made = JSON.parse(await askPodman(device, `POST /libpod/containers/${id}/exec`, command)) as { Id: string };
  await askPodman(device, `POST /libpod/exec/${made.Id}/start`, { Detach: true });
}

async function volumes({ device }: Pick<LabFleet, "device">): Promise<string[]> {
  const found = JSON.parse(await askPodman(device, "GET /libpod/volumes/json")) as { Name: string }[];
  return found.map(({ Name }) => Name);
}

async function removeAll({ device }: LabFleet): Promise<void> {
  const found = JSON.parse(await askPodman(device, "GET /libpod/containers/json?all=true")) as { Id: string }[];
  for (const { Id } of found) await askPodman(device, `DELETE /libpod/containers/${Id}?force=true&timeout=0`);
  for (const name of await volumes({ device })) await askPodman(device, `DELETE /libpod/volumes/${name}`);
}

const podmanEngine: Scenario = {
  name: "podman-engine",
  title: "the agent's engine passes its conformance suite on the system's own rootless Podman",
  async run(lab, note) {
    const { device } = lab;
    const registry = await startRegistry(lab);
    try {
      await importAppImage(device);
      const layer = await Deno.readFile(device.hostPath("/root/app.tar"));
      const engine = new PodmanEngine(device.hostPath(await podmanSocket(device)), {
        machineRoot: device.hostPath(""),
      });
      const fragile = await appLayer(device, "fragile");
      const empty = async (path: string) => void await device.sh(`: >${path}`);
      const version = await engine.version();
      assertMatch(version, lab.device.system === "debian-12" ? /^4\.3\./ : /^5\.4\./);
      for (const [index, { name, run }] of ENGINE_SUITE.entries()) {
        const world: EngineWorld = {
          engine,
          image: APP_IMAGE,
          remoteImage: registry.add(`app${index}`, layer),
          unknownImage: `${registry.host}/none:1`,
          damagedImage: registry.add(`damaged${index}`, layer.slice(0, 1_024), true),
          fragileImage: registry.add(`fragile${index}`, fragile),
          damageImage: () => empty(`${PODMAN_STORAGE}/overlay/${sha256Hex(fragile)}/diff/bin/busybox`),
          damageContainer: async (id) => {
            const { GraphDriver } = JSON.parse(await askPodman(device, `GET /libpod/containers/${id}/json`));
            for (const file of ["link", "lower"]) await empty(`${GraphDriver.Data.UpperDir}/../${file}`);
          },
          exit: (container, code) => execute(lab, container, `echo ${code} > /exit`),
          finishWork: async (id) => void await askPodman(device, `POST /libpod/containers/${id}/kill?signal=USR1`),
          check: async ({ id }) => void await askPodman(device, `GET /libpod/containers/${id}/healthcheck`),
          secret: async (name, value) => {
            await device.write("/root/secret", value);
            await askPodman(device, `POST /libpod/secrets/create?name=${name}`, "/root/secret");
          },
          volumes: () => volumes(lab),
          hasBridges: true,
          networks: () => networkNames(device),
          close: () => Promise.resolve(),
        };
        try {
          await run(world);
        } catch (error) {
          throw new Error(`Podman ${version}: ${name}`, { cause: error });
        }
        await removeAll(lab);
      }
      note("podman_suite_tests", ENGINE_SUITE.length);
    } finally {
      await registry.close();
    }
  },
};

/** The agent's engine. */
export const PODMAN_ENGINE: readonly Scenario[] = [podmanEngine];
