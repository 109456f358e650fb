/** Delta downloads when the host is hard to reach: outages, addresses, certificates and proxies. */
import { assertEquals, assertLess } from "@std/assert";
import { FETCH_RESUMES_MAX } from "../../../lib/http/fetch_run.ts";
import { CA_BUNDLE_MAX_BYTES } from "../../../lib/http/trusted_authorities.ts";
import { INDEX, NEW } from "../../../testing/samples/delta_samples.ts";
import { startFaultProxy } from "../../../testing/servers/artifacts/fault_proxy.ts";
import { startScriptedRegistry } from "../../../testing/servers/artifacts/scripted_registry.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { forwardingProxy, withProxies } from "../../../testing/servers/https/forwarding_proxy.ts";
import { withSystemAuthorities } from "../../../testing/servers/https/system_authorities.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { DELTA_BYTES, file, PARTIAL, publish, sequence, status, test, upgrade } from "./delta_downloads.ts";

/** Fails `count` requests after the first `after`, in the runtime's words. A real resolver cannot be scripted. */
function outage(words: string, after: number, count: number): Disposable {
  const real = globalThis.fetch;
  let requests = 0;
  globalThis.fetch = (...args: Parameters<typeof fetch>) =>
    ++requests > after && requests <= after + count ? Promise.reject(new TypeError(words)) : real(...args);
  return { [Symbol.dispose]: () => void (globalThis.fetch = real) };
}

for (const [words, code] of [["dns error", "E_FETCH_DNS"], ["os error 111", "E_FETCH_CONNECT"]] as const) {
  test(`${code} at the index or at a range is retried, and fails the attempt if it lasts`, async (world, serve) => {
    for (const after of [0, 1, 2]) {
      {
        using _ = outage(words, after, FETCH_RESUMES_MAX);
        assertEquals((await upgrade(world, serve())).bytes, DELTA_BYTES);
      }
      using _ = outage(words, after, Infinity);
      const { verdict, left } = await upgrade(world, serve());
      assertEquals([verdict, left.includes(PARTIAL)], [`${code} environment`, after === 2]);
    }
  });
}

test("an outage that outlasts the index's retries does not force a full download", async (world, serve) => {
  await using registry = startScriptedRegistry(await world.authority.issue());
  publish(registry);
  for (const url of [serve(), `oci://${registry.host}/agent:tag`]) {
    using _ = outage("dns error", 0, FETCH_RESUMES_MAX + 3);
    assertEquals((await upgrade(world, url)).verdict, "assembled", url);
  }
});

test("a host that stays busy past the index's timeout does not force a full download", async (world, serve) => {
  const busy = { ...status(503), headers: { "retry-after": "90" } };
  const { verdict, bytes } = await upgrade(world, serve(sequence(status(503), file(NEW)), sequence(busy, file(INDEX))));
  assertEquals([verdict, bytes], ["assembled", DELTA_BYTES + 1]);
});

test("a host that has stopped refuses the connection", async (world) => {
  const host = startArtifactHost({ certificate: await world.authority.issue() });
  await host[Symbol.asyncDispose]();
  assertEquals((await upgrade(world, `${host.origin}/agent`)).verdict, "E_FETCH_CONNECT environment");
});

test("a host is reached by name and by address, through the proxy unless NO_PROXY names it", async (world) => {
  await using proxy = forwardingProxy();
  const cases = [
    [{}, "127.0.0.1", "127.0.0.0/8", 0],
    [{ hostname: "::1" }, "::1", "::1", 0],
    [{ urlHost: "localhost" }, "localhost", "*.LOCALHOST", 0],
    [{ urlHost: "localhost" }, "localhost", "example.com, Localhost", 0],
    [{ urlHost: "localhost" }, "localhost", "localhost:1", 3],
  ] as const;
  for (const [address, name, NO_PROXY, proxied] of cases) {
    await using host = startArtifactHost({ certificate: await world.authority.issue({ names: [name] }), ...address });
    host.answer("/agent.blocks", file(INDEX));
    await withProxies({ https_proxy: `http://127.0.0.1:${proxy.port}`, NO_PROXY }, async () => {
      const { verdict } = await upgrade(world, host.answer("/agent", file(NEW)));
      assertEquals([verdict, proxy.asked.length], ["assembled", proxied], NO_PROXY);
    });
  }
});

test("invalid, joined and maximum-size CA files, and the system's CAs, are handled", async (world, serve) => {
  const ours = world.authority.caCert;
  const other = (await createTestAuthority("another")).caCert.trimEnd();
  const device = { ...world, caFile: `${world.directory}/device.pem` };
  const cases = [
    ["no certificate", "E_FETCH_CA_FILE environment"],
    ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "E_FETCH_CA_FILE environment"],
    ...["\n", "", "\r\n# a comment\r\n"].map((between) => [other + between + ours, "assembled"] as const),
    [ours.padEnd(CA_BUNDLE_MAX_BYTES, "\n"), "assembled"],
    [ours.padEnd(CA_BUNDLE_MAX_BYTES + 1, "\n"), "E_FETCH_CA_FILE environment"],
    [other, "E_FETCH_TLS environment"],
  ] as const;
  for (const [at, [text, verdict]] of cases.entries()) {
    await Deno.writeTextFile(device.caFile, text);
    assertEquals((await upgrade(device, serve())).verdict, verdict, `${at}`);
  }
  await withSystemAuthorities(world.caFile, async () => {
    assertEquals((await upgrade(device, serve())).verdict, "assembled");
  });
});

test("certificates, the CA file, the proxy and the scheme are checked as for a full download", async (world, serve) => {
  const certificates = [
    await world.authority.issueExpired(),
    await world.authority.issue({ notBefore: new Date(Date.now() + 3_600_000) }),
    await world.authority.issue({ names: ["example.com"] }),
    await (await createTestAuthority("a stranger")).issue(),
  ];
  for (const certificate of certificates) {
    await using host = startArtifactHost({ certificate });
    const { verdict } = await upgrade(world, `${host.origin}/agent`);
    assertEquals([verdict, host.requests.length], ["E_FETCH_TLS environment", 0]);
  }
  const withoutCa = { ...world, caFile: `${world.directory}/missing.pem` };
  assertEquals((await upgrade(withoutCa, serve())).verdict, "E_FETCH_CA_FILE environment");
  assertEquals((await upgrade(world, serve().replace("https", "http"))).verdict, "E_FETCH_URL policy");
  await using proxy = forwardingProxy();
  await withProxies({ HTTPS_PROXY: `http://127.0.0.1:${proxy.port}` }, async () => {
    assertEquals([(await upgrade(world, serve())).verdict, proxy.asked.length], ["assembled", 3]);
    proxy.refusing = true;
    assertEquals((await upgrade(world, serve())).verdict, "E_FETCH_CONNECT environment");
  });
});

test("a download survives a registry connection that is cut at every chunk", async (world) => {
  await using registry = startScriptedRegistry(await world.authority.issue());
  publish(registry);
  await using proxy = startFaultProxy({ hostname: "127.0.0.1", port: Number(new URL(registry.origin).port) });
  for (let chunk = 1; chunk === 1 || proxy.injected > 0; chunk++) {
    assertLess(chunk, 100);
    proxy.injected = 0;
    proxy.plan = () => proxy.injected > 0 ? { kind: "none" } : { kind: "cut-chunk", chunk };
    assertEquals((await upgrade(world, `oci://localhost:${proxy.port}/agent:tag`)).verdict, "assembled", `${chunk}`);
  }
});
