/** What `deploy/` puts around a team's dashboard: the nginx site, and the component for Kubernetes. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { basename, dirname } from "node:path";
import { parseAllDocuments } from "yaml";
import { DOCUMENTS } from "../../../dashboard/api/documents.ts";
import { natsSecretFiles } from "../../../lib/bus/nats_settings.ts";
import { dashboardConfig } from "../../../operator/dashboard.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startShippedSite } from "../../../testing/servers/artifacts/shipped_site.ts";
import { type Headers, OWN, startRuledFleet } from "./ruled_fleet.ts";

const COMPONENT = new URL("../../../deploy/kubernetes/components/dashboard/dashboard.yaml", import.meta.url);

/** Starts the site in front of a port. Its `ask` sends a path exactly as it is written, which `fetch` would not. */
async function startSite(nginx: string, dashboardPort: number, timeout = "3m") {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const edit = (site: string) => site.replace(":8470", `:${dashboardPort}`).replace(" 3m;", ` ${timeout};`);
  const { proxy } = stack.use(await startShippedSite(nginx, directory, edit));
  const caCerts = [await Deno.readTextFile(`${directory}/ca.pem`)];
  async function ask(target: string, headers: Headers = {}, body?: string) {
    const tcp = await Deno.connect({ hostname: "127.0.0.1", port: proxy.port });
    const connection = await Deno.startTls(tcp, { hostname: "localhost", caCerts });
    const lines = Object.entries({ host: "nats.example.com", "content-length": body?.length ?? 0, ...headers })
      .map(([name, value]) => `${name}: ${value}\r\n`);
    const request = `${body === undefined ? "GET" : "POST"} ${target} HTTP/1.0\r\n${lines.join("")}\r\n${body ?? ""}`;
    await new Blob([request]).stream().pipeTo(connection.writable, { preventClose: true });
    const [head = "", text = ""] = (await new Response(connection.readable).text()).split("\r\n\r\n");
    return { status: Number(head.split(" ")[1]), head, text };
  }
  async function errorOf(...request: Parameters<typeof ask>): Promise<string> {
    const { head, status, text } = await ask(...request);
    assertMatch(head, /^content-type: application\/json\r$/im, request[0]);
    return `${status} ${DOCUMENTS.Error(JSON.parse(text), "").code}`;
  }
  const owned = stack.move();
  return { ask, errorOf, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

testWith(
  "nginx",
  "the site serves the API to a token, and no page even if the dashboard asks for no rule",
  async (nginx) => {
    await using fleet = await startRuledFleet();
    await using dashboard = await fleet.serve();
    await using site = await startSite(nginx, dashboard.port);
    const person = fleet.named("ana");
    assertEquals((await dashboard.ask("/devices")).status, 200);
    assertEquals(await site.errorOf("/api/v1/devices", person), "401 E_TOKEN");

    const outside = ["/", "/devices", "/healthz", "/api/../devices", "/api/%2e%2e/devices", "/api%2f..%2fdevices"];
    for (const target of [...outside, "/api//../devices", "//devices", "/api/v1/../../devices"]) {
      const { status, text } = await site.ask(target, person);
      assertEquals([status, text.includes("<center>nginx")], [404, true], target);
    }
    const inside = ["/api/", "//api//devices", "/devices/../api/", "/api/..\\devices", "/api/..%5cdevices"];
    for (const target of [...inside, "/api/%252e%252e/devices", "/api/..;/devices", "/api/#/../../devices"]) {
      assertEquals(await site.errorOf(target, person), "401 E_TOKEN", target);
    }

    const program = await fleet.allow("program");
    const listed = await site.ask("/api/v1/devices?limit=1&selector=region%3Dnorth", program);
    assertEquals(JSON.parse(listed.text).next, OWN);
    const restart = `/api/v1/devices/${OWN}/restart`;
    assertEquals((await site.ask(restart, program, '{"deployment":"web","container":"app"}')).status, 200);
  },
);

testWith("nginx", "the site forwards a token, but neither a person's name nor a proxy's secret", async (nginx) => {
  await using echo = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    ({ headers }) => Response.json([...headers.keys()].filter((name) => /^(?:x|auth)/.test(name))),
  );
  await using site = await startSite(nginx, echo.addr.port);
  const headers = { "Authorization": "Bearer t", "X-Forwarded-User": "ana", "x-fleet-proxy-secret": "s" };
  assertEquals((await site.ask("/api/v1/devices", headers)).text, '["authorization"]');
});

testWith(
  "nginx",
  "the site answers as the API does to a large body, and for a silent or stopped dashboard",
  async (nginx) => {
    using silent = new DisposableStack();
    const { addr } = silent.use(Deno.listen({ hostname: "127.0.0.1", port: 0 }));
    await using site = await startSite(nginx, addr.port, "50ms");
    assertEquals(await site.errorOf("/api/v1/devices"), "503 E_NOT_READY");
    silent.dispose();
    assertEquals(await site.errorOf("/api/v1/devices/till.html"), "503 E_NOT_READY");
    assertEquals(await site.errorOf(`/api/v1/devices/${OWN}/restart`, {}, "{}"), "503 E_NOT_READY");
    assertEquals(await site.errorOf(`/api/v1/devices/${OWN}/restart`, {}, " ".repeat(17_000)), "400 E_USAGE");
    assertMatch((await site.ask("/api/v1/devices")).head, /^retry-after: 5\b/im);
  },
);

Deno.test("the pod's one Secret has a help desk's files, and its probes pass when rules are required", async () => {
  const [deployment] = parseAllDocuments(await Deno.readTextFile(COMPONENT));
  const [{ livenessProbe, readinessProbe, volumeMounts }] = deployment?.toJS().spec.template.spec.containers;
  await using fleet = await startRuledFleet();
  const folder = `${fleet.plane.dir}/${basename(volumeMounts[0].mountPath)}`;
  const added = { behindProxy: true, requireAccessRules: true };
  const written = JSON.parse(await Deno.readTextFile(`${folder}/dashboard.json`));
  const { helpDesk, nats } = dashboardConfig({ ...written, ...added, kubernetes: {}, host: "::" }, "");
  assert(helpDesk && nats.caFile);
  const files = [nats.caFile, helpDesk.passwordFile, helpDesk.proxySecretFile];
  for (const file of [...files, ...natsSecretFiles(nats).map(({ path }) => path)]) assertEquals(dirname(file), folder);

  await using dashboard = await fleet.serve(added);
  assertEquals((await dashboard.ask("/")).status, 403);
  for (const { httpGet } of [livenessProbe, readinessProbe]) {
    assertEquals((await dashboard.ask(httpGet.path)).status, 200);
  }
});
