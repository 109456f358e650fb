/**
 * How much of the disk Podman takes. Only Podman can measure volumes and containers, whose files belong to other users.
 *
 * @module
 */
import { integer, list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { anyString, info } from "../api/podman_answers.ts";
import { PodmanApi } from "../api/podman_api.ts";
import { layersBytes } from "./podman_storage.ts";

/** How long Podman may take to visit every file of its volumes and containers, in ms. An SD card is slow. */
const MEASURE_TIMEOUT_MS = 10 * 60_000;

const size = integer(Number.MIN_SAFE_INTEGER);
const usage = object({
  Containers: optional(nullable(list(object({ ContainerID: anyString, RWSize: size }), Number.MAX_SAFE_INTEGER))),
  Volumes: optional(nullable(list(object({ Size: size }), Number.MAX_SAFE_INTEGER))),
});

/** The disk space that Podman uses, in bytes. */
export interface PodmanSpace {
  /** Podman's storage folder. */
  readonly root: string;
  readonly images: number;
  readonly volumes: number;
  readonly containers: number;
  /** The folders that hold the containers' log files. */
  readonly logFolders: readonly string[];
}

/**
 * Measures the disk space that Podman uses.
 *
 * @throws {FleetError} `E_ENGINE_*`
 */
export async function measurePodmanSpace(socket: string): Promise<PodmanSpace> {
  const api = new PodmanApi(socket);
  const { store } = await api.get({ what: "find Podman's storage", path: "/libpod/info" }, info);
  const { graphDriverName: driver, graphRoot: root } = store;
  const request = { what: "measure Podman's files", path: "/libpod/system/df", timeoutMs: MEASURE_TIMEOUT_MS };
  const { Containers, Volumes } = await api.get(request, usage);
  const sum = (sizes: readonly number[] = []) => sizes.reduce((total, bytes) => total + Math.max(0, bytes), 0);
  return {
    root,
    // Add up the layers instead of Podman's image sizes, which count a shared layer once for each image.
    images: await layersBytes({ driver, root }),
    volumes: sum(Volumes?.map(({ Size }) => Size)),
    containers: sum(Containers?.map(({ RWSize }) => RWSize)),
    logFolders: Containers?.map(({ ContainerID }) => `${root}/${driver}-containers/${ContainerID}/userdata`) ?? [],
  };
}
