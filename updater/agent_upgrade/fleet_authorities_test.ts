import { assertEquals, assertRejects } from "@std/assert";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { httpsFetcher } from "../../lib/fetch/fetcher.ts";
import { startArtifactHost } from "../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../testing/servers/https/test_authority.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { readFleetAuthorities } from "./fleet_authorities.ts";

Deno.test("only a joined device downloads from a host with the fleet's certificate, and it keeps its other CA", async () => {
  await using stack = new AsyncDisposableStack();
  const { dir } = stack.use(await tempFolder());
  const bytes = new Uint8Array([1, 2, 3]);
  const serve = async (caFile: string) => {
    const authority = await createTestAuthority();
    await Deno.writeTextFile(caFile, authority.caCert);
    const host = startArtifactHost({ certificate: await authority.issue() });
    stack.defer(() => host.close());
    return { caFile, url: host.answer("/agent", { kind: "file", bytes }) };
  };
  const [fleet, other] = [await serve(`${dir}/ca.pem`), await serve(`${dir}/artifact-ca.pem`)];
  const configPath = `${dir}/agent.json`;
  const fetcher = httpsFetcher({ caFile: other.caFile, readAuthorities: () => readFleetAuthorities(configPath) });
  const download = (url: string) =>
    Array.fromAsync(fetcher.fetch({ url, sha256: sha256Hex(bytes), maxBytes: 3 }, new AbortController().signal));
  const nats = { servers: ["tls://nats.example"], caFile: fleet.caFile };

  await Deno.writeTextFile(configPath, JSON.stringify({ deviceId: "device-1", nats }));
  await assertRejects(() => download(fleet.url), Error, "certificate");
  await Deno.writeTextFile(configPath, `\ufeff${JSON.stringify({ join: { fleetId: "f".repeat(32) }, nats })}`);
  assertEquals([await download(fleet.url), await download(other.url)], [[bytes], [bytes]]);
  await Deno.writeTextFile(fleet.caFile, "damaged");
  assertEquals(await download(other.url), [bytes]);
});
