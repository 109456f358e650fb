/**
 * An HTTPS host for machines that have a private network, and use the real ports there.
 *
 * @module
 */
import { createTestAuthority } from "../../testing/servers/https/test_authority.ts";
import { ImageRegistry } from "../../testing/servers/podman/image_registry.ts";
import type { LabFleet } from "./lab_fleet.ts";
import { GATEWAY } from "./lab_network.ts";
import { appLayer } from "./lab_podman.ts";

export const DOWNLOADS = { name: "downloads.test", address: "192.0.2.2" };

/** Serves an agent, and the images `app:1` and `next:1`. The firewall rule `route` leads a machine's port 443 there. */
export async function startDownloads(lab: LabFleet, stack: AsyncDisposableStack, version: string) {
  const authority = await createTestAuthority();
  const { cert, key } = await authority.issue({ names: [DOWNLOADS.name] });
  const { url, sha256, sizeBytes } = await lab.publish({ version });
  const agent = await lab.download(url);
  const registry = stack.adopt(new ImageRegistry(), (registry) => registry.close());
  for (const name of ["app", "next"]) registry.add(name, await appLayer(lab.device, name));
  const { signal } = stack.adopt(new AbortController(), (closing) => closing.abort());
  const { addr } = Deno.serve({ hostname: "127.0.0.1", port: 0, cert, key, signal, onListen() {} }, (request) => {
    const { pathname } = new URL(request.url);
    return pathname === "/agent" ? new Response(agent) : fetch(`http://${registry.host}${pathname}`);
  });
  return {
    caCert: authority.caCert,
    artifact: { arch: lab.arch, form: "script", url: `https://${DOWNLOADS.name}/agent`, sha256, maxBytes: sizeBytes },
    route: `-t nat -A OUTPUT -d ${DOWNLOADS.address} -p tcp --dport 443 -j DNAT --to ${GATEWAY}:${addr.port}`,
  };
}
