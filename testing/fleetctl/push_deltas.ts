/**
 * Runs `fleetctl image push-deltas` against a {@link RealRegistry}.
 *
 * @module
 */
import type { UpdateCost } from "../../fleetctl/images/publish_deltas.ts";
import type { RealRegistry } from "../servers/podman/real_registry.ts";
import { tempFolder } from "../temp_files.ts";
import { succeeds } from "./run_command.ts";

/** Writes the registry's CA and password to a folder, and returns the options that name them. */
export async function registryFlags({ caCert, password, user }: RealRegistry, folder: string): Promise<string> {
  await Deno.writeTextFile(`${folder}/registry.crt`, caCert);
  await Deno.writeTextFile(`${folder}/registry.password`, password);
  return `--registry-ca-file ${folder}/registry.crt --registry-user ${user} --registry-password-file ${folder}/registry.password`;
}

/**
 * Publishes deltas, and returns what the command reports.
 *
 * @param image Its repository and tag: `shop/app:2`
 */
export async function pushDeltas(registry: RealRegistry, image: string, ...from: string[]): Promise<UpdateCost[]> {
  await using temp = await tempFolder();
  const flags = [...from.map((older) => `--from ${older}`), await registryFlags(registry, temp.dir)].join(" ");
  return JSON.parse(await succeeds(`image push-deltas 127.0.0.1:${registry.link.port}/${image} ${flags} -o json`))
    .updates;
}
