/** Kubeconfigs that kubectl takes either work, or get a message with the cause and the way out. */
import { Buffer } from "node:buffer";
import { X509Certificate } from "node:crypto";
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { KubeClient } from "../../../fleet/stores/kubernetes/client.ts";
import { type ClusterAccess, readKubeconfig } from "../../../fleet/stores/kubernetes/kubeconfig.ts";
import { forwardingProxy } from "../../../testing/servers/https/forwarding_proxy.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { fleetctlTest } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import { fromSource } from "../../../testing/builds/from_source.ts";

const authority = await createTestAuthority();
const certificate = await authority.issue();

async function get(access: Omit<ClusterAccess, "namespace">, path = "/version"): Promise<unknown> {
  const client = new KubeClient({ namespace: "default", ...access });
  return await client.request({ what: "read", path }).finally(() => client.close());
}

/** Stands in for an API server that has no resources. */
function serve(answer: (request: Request) => Response = () => Response.json({ metadata: {}, items: [] })) {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, ...certificate, onListen: () => {} }, answer);
  const access = { server: `https://127.0.0.1:${server.addr.port}`, authority: { value: authority.caCert } };
  return Object.assign(server, { access });
}

function kubeconfig(server: string, cluster: object = {}, user: object = {}): string {
  const config = {
    "current-context": "c",
    contexts: [{ name: "c", context: { cluster: "c", user: "u" } }],
    clusters: [{ name: "c", cluster: { server, "certificate-authority-data": btoa(authority.caCert), ...cluster } }],
    users: [{ name: "u", user }],
  };
  return JSON.stringify(config, null, "\t");
}

fleetctlTest("reads a kubeconfig from a pipe", async (world) => {
  await using server = serve();
  const text = kubeconfig(server.access.server);
  const piped = await world.run(["get", "releases", "--kubeconfig", "/dev/stdin"], { stdin: text });
  assertEquals(piped.code, 0, piped.err);
  // The paths that bash and zsh give to `<(…)`.
  for (const path of ["/dev/fd/7", "/proc/self/fd/7"]) {
    const script = `"$@" get releases --kubeconfig ${path} 7< <(echo "$TEXT")`;
    const { code, stderr } = await new Deno.Command("bash", {
      args: ["-c", script, "bash", ...fromSource("fleetctl")],
      env: world.environment({ env: { TEXT: text } }),
    }).output();
    assertEquals(code, 0, new TextDecoder().decode(stderr));
  }
});

fleetctlTest("picks the proxy for a cluster as kubectl does", async (world) => {
  await using server = serve();
  await using proxy = forwardingProxy();
  proxy.refusing = true;
  const url = `http://127.0.0.1:${proxy.port}`;
  const { port } = server.addr;
  // This machine, by an address that does not count as loopback.
  const remote = `0.0.0.0:${port}`;
  const cases = [
    [remote, "", undefined, true],
    [remote, "*", undefined, false],
    [remote, remote, undefined, false],
    [`127.0.0.1:${port}`, "", undefined, false],
    [`127.0.0.1:${port}`, "127.0.0.1", url, true],
  ] as const;
  for (const [host, NO_PROXY, proxyUrl, isProxied] of cases) {
    proxy.asked.length = 0;
    const file = await world.file("kubeconfig", kubeconfig(`https://${host}`, { "proxy-url": proxyUrl }));
    const env = { https_proxy: "", HTTPS_PROXY: url, no_proxy: "", NO_PROXY };
    const { err } = await world.run(["get", "releases", "--kubeconfig", file], { env });
    assertEquals(proxy.asked.includes(host), isProxied, `${host} with NO_PROXY=${NO_PROXY}: ${err}`);
  }
});

Deno.test("an exec plugin gets the cluster's extension", async () => {
  await using server = serve(({ headers }) => Response.json(headers.get("authorization")));
  const extensions = [{ name: "other" }, { name: "client.authentication.k8s.io/exec", extension: { shoot: "edge" } }];
  const exec = {
    apiVersion: "client.authentication.k8s.io/v1",
    command: "sh",
    args: ["-c", `case $KUBERNETES_EXEC_INFO in *'"config":{"shoot":"edge"}'*) echo '{"status":{"token":"t"}}'; esac`],
    provideClusterInfo: true,
  };
  const file = await Deno.makeTempFile();
  await Deno.writeTextFile(file, kubeconfig(server.access.server, { extensions }, { exec }));
  assertEquals(await get(await readKubeconfig([file]).finally(() => Deno.remove(file))), "Bearer t");
});

Deno.test("an exec plugin gets a CA bundle unchanged, whatever letters its comments have", async () => {
  await using server = serve(({ headers }) => Response.json(headers.get("authorization")));
  const bundle = `# Főtanúsítvány\n${authority.caCert}`;
  const data = Buffer.from(bundle).toString("base64");
  const exec = {
    apiVersion: "client.authentication.k8s.io/v1",
    command: "sh",
    args: ["-c", `case $KUBERNETES_EXEC_INFO in *'"${data}"'*) echo '{"status":{"token":"t"}}'; esac`],
    provideClusterInfo: true,
  };
  const file = await Deno.makeTempFile();
  await Deno.writeTextFile(file, kubeconfig(server.access.server, { "certificate-authority-data": data }, { exec }));
  const access = await readKubeconfig([file]).finally(() => Deno.remove(file));
  assertEquals(await get(access), "Bearer t");
  // This is the text that a file named by `certificate-authority` gives.
  assertEquals(await get({ ...access, authority: { value: bundle } }), "Bearer t");
});

Deno.test("a certificate that the runtime refuses is named, with a remedy", async () => {
  await using server = serve();
  const client = await authority.issue({ client: "admin" });
  const der = Buffer.from(new X509Certificate(client.cert).raw);
  der[der.indexOf(Buffer.from("a003020102", "hex")) + 4] = 0;
  const version1 = `-----BEGIN CERTIFICATE-----\n${der.toString("base64")}\n-----END CERTIFICATE-----`;
  const login = (cert: string, key: string) => ({ certificate: { value: cert }, key: { value: key } });
  const cases = [
    [login(version1, client.key), "the client certificate is X.509 version 1", "kubectl proxy"],
    [login(client.cert, certificate.key), "the client key does not belong"],
    [{ authority: { value: certificate.cert } }, "not to the certificate itself", "kubectl proxy"],
  ] as const;
  for (const [access, ...texts] of cases) {
    const { message } = await assertRejects(() => get({ ...server.access, ...access }), FleetError);
    for (const text of texts) assertStringIncludes(message, text);
  }
});

Deno.test("a proxy's 404 is not mistaken for a missing CRD", async () => {
  await using server = serve(() => new Response("404 page not found\n", { status: 404 }));
  const { code } = await assertRejects(() => get(server.access), FleetError, "a proxy or another server answered");
  assertEquals(code, "E_STORE_UNREACHABLE");
});
