/**
 * The requests for a named volume's folder.
 *
 * @module
 */
import { type Decoded, map, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { engineError } from "../engine_error.ts";
import { anyString } from "./podman_answers.ts";
import { decodeAnswer, type PodmanApi } from "./podman_api.ts";

const inspectedVolume = object({
  Mountpoint: anyString,
  Driver: optional(anyString),
  Options: optional(nullable(map(anyString, anyString, 64))),
});

/** Inspects a volume. Undefined if it is missing. */
export async function inspectVolume(
  api: PodmanApi,
  what: string,
  volume: string,
): Promise<Decoded<typeof inspectedVolume> | undefined> {
  const answer = await api.expect({ what, method: "GET", path: `/libpod/volumes/${volume}/json` }, [200, 404]);
  return answer.status === 404 ? undefined : decodeAnswer(what, inspectedVolume, answer);
}

/**
 * Creates a volume if it is missing, and returns the path of its data.
 *
 * @throws {FleetError} `E_ENGINE_REFUSED` unless the data is a folder in Podman's storage
 */
export async function ensurePlainVolume(api: PodmanApi, what: string, volume: string): Promise<string> {
  const request = { what, method: "POST", path: "/libpod/volumes/create", body: { Name: volume } } as const;
  const { Driver = "local", Mountpoint, Options } = await inspectVolume(api, what, volume) ??
    decodeAnswer(what, inspectedVolume, await api.expect(request, [201]));
  if (Driver === "local" && Options?.device === undefined) return Mountpoint;
  throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: the volume has a driver or a file system of its own`);
}
