/** Who gets what from a team's dashboard, on a real server. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { accessRuleKey } from "../../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { OPERATOR_HEARTBEAT_KEY } from "../../../contracts/history/history_records.ts";
import { API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import type { DeviceSummary } from "../../../dashboard/access/device_summary.ts";
import { API_ROOT, ROUTES } from "../../../dashboard/api/routes.ts";
import { FleetRouter, OPEN_PATHS } from "../../../dashboard/fleet_router.ts";
import { REQUESTS_BURST } from "../../../dashboard/model/rate_limit.ts";
import { scopedRouter } from "../../../dashboard/scoped/router.ts";
import { newApiToken } from "../../../fleet/access_rules/api_tokens.ts";
import { alarmKey } from "../../../fleet/ports/alarms.ts";
import { silentLogger } from "../../../lib/log.ts";
import { dashboardConfig } from "../../../operator/dashboard.ts";
import { asAdmin, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { FOREIGN, type Headers, OWN, type RuledDashboard, startRuledFleet, VARIABLE } from "./ruled_fleet.ts";

const DEVICES = `${API_ROOT}/devices`;
const RESTART_BODY = JSON.stringify({ deployment: "web", container: "app" });

const pathsOf = ({ routes }: { routes: { method: string; path: string }[] }) =>
  new Set(routes.filter(({ path }) => !path.endsWith("*")).map(({ method, path }) => `${method} ${path}`));
const SCOPED_PAGES = pathsOf(scopedRouter(""));
const FLEET_PAGES = pathsOf(
  new FleetRouter({ fleetName: "", fleet: () => "", hasCommands: true, log: silentLogger }).app,
);
const PAGES = [...SCOPED_PAGES.union(FLEET_PAGES), "GET /nothing", "GET /%0A", "POST /style.css"]
  .filter((page) => !OPEN_PATHS.some((path) => page === `GET ${path}`));
const API = ROUTES.map(({ method, path }) => `${method} ${API_ROOT}${path}`);

const isOfDevice = (route: string) => /:name|\{name\}/.test(route);
const asksDevice = (route: string) => /\/(?:logs|usage|restart)\b/.test(route);

/** Sends a valid request to a route such as `GET /devices/:name`. */
function visit({ ask }: RuledDashboard, route: string, headers: Headers, device = OWN) {
  const [method = "", path = ""] = route.replace(/:name|\{name\}/, device).split(" ");
  const body = path.startsWith(API_ROOT) ? RESTART_BODY : "operand=web/app";
  return ask(path, headers, method, method === "POST" ? body : undefined);
}

function assertHides(text: string, route: string, ...secrets: string[]): void {
  for (const secret of secrets) assert(!text.includes(secret), `${route} reveals ${secret}: ${text}`);
}

Deno.test("every route and page of a team's dashboard", async (t) => {
  await using fleet = await startRuledFleet();
  await using dashboard = await fleet.serve();
  const { allow, devices, named } = fleet;
  const { ask } = dashboard;

  for (const [holder, routes] of [["program", API], ["person", PAGES]] as const) {
    for (const role of ["reader", "help-desk"] as const) {
      await t.step(`gives a ${holder} who is a ${role} only the region, and only what the role allows`, async () => {
        const headers = await allow(holder, { role });
        for (const route of routes) {
          const { status, text } = await visit(dashboard, route, headers);
          const exists = holder === "program" || SCOPED_PAGES.has(route);
          const isForbidden = route.endsWith("/status") || (role === "reader" && asksDevice(route));
          assertEquals(status, !exists ? 404 : isForbidden ? 403 : 200, `${route}: ${text}`);
          assertHides(text, route, "south", VARIABLE, "/deployments", "urgent", "fleetctl");
        }
        if (role === "reader") assertEquals(devices.asked.splice(0), []);
        devices.asked.length = 0;
      });

      await t.step(`answers a ${holder} who is a ${role} about a foreign device as about a missing one`, async () => {
        for (const route of routes.filter(isOfDevice)) {
          const headers = await allow(holder, { role, name: `${holder}-${role}-${routes.indexOf(route)}` });
          const answer = async (device: string) => {
            const { status, text } = await visit(dashboard, route, headers, device);
            return { status, text: text.replaceAll(device, "NAME").replace(/Live at \S+/, "") };
          };
          const foreign = await answer(FOREIGN);
          assertEquals([foreign.status, foreign], [404, await answer("no-such-till")], route);
        }
        assertEquals(devices.asked, []);
      });
    }
  }

  await t.step("gives a rule for all devices the whole fleet, and logs, usage and restarts by its role", async () => {
    for (const role of ["reader", "help-desk"] as const) {
      const [program, person] = [
        await allow("program", { role, allDevices: true }),
        await allow("person", { role, allDevices: true }),
      ];
      for (const route of [...API, ...SCOPED_PAGES]) {
        const { status, text } = await visit(dashboard, route, API.includes(route) ? program : person, FOREIGN);
        assertEquals(status, role === "reader" && asksDevice(route) ? 403 : 200, `${route}: ${text}`);
        if (API.includes(route)) assertHides(text, route, VARIABLE);
      }
      assertEquals((await ask("/deployments/web", person)).status, 200);
      assertEquals((await ask(`/actions/delete-device/${OWN}`, person)).status, 403);
    }
    devices.asked.length = 0;
  });

  await t.step("refuses a missing, unknown, expired, revoked or suspended token, and a person", async () => {
    await allow("program", { name: "gone", state: "revoked" });
    const callers: [Headers, string][] = [
      [{}, "E_TOKEN"],
      [await allow("person", { allDevices: true }), "E_TOKEN"],
      [{ authorization: `Bearer ${newApiToken("nobody")}` }, "E_TOKEN"],
      [{ authorization: `Bearer ${newApiToken("gone")}` }, "E_TOKEN"],
      [await allow("program", {}, -1_000), "E_TOKEN_EXPIRED"],
      [await allow("program", { state: "revoked" }), "E_RULE_REVOKED"],
      [await allow("program", { state: "suspended" }), "E_RULE_SUSPENDED"],
    ];
    for (const route of API) {
      for (const [headers, code] of callers) {
        const { json, status } = await visit(dashboard, route, headers);
        assertEquals([status, json.code], [401, code], route);
      }
    }
    assertEquals(devices.asked, []);
  });

  async function assertNoPage(to: RuledDashboard, callers: Headers[]): Promise<void> {
    for (const page of PAGES) {
      for (const headers of callers) {
        const { status, text } = await visit(to, page, headers);
        assertEquals(status, 403, `${page} for ${JSON.stringify(headers)}`);
        assertHides(text, page, "till", "urgent");
      }
    }
  }

  await t.step("gives no page for a token, or for a rule that is not a person's active one", async () => {
    await fleet.put(BUCKETS.accessRules, accessRuleKey("newer"), { schema: 99 });
    await assertNoPage(dashboard, [
      await allow("program", { name: "robot", allDevices: true }),
      named("robot"),
      named("newer"),
      await allow("person", { state: "suspended" }),
      await allow("person", { name: "Ada", state: "revoked" }),
      { "x-forwarded-user": "ADA" },
      // `fetch` sends each character as one byte, so these are Latin-1 and UTF-8.
      await allow("person", { name: "José", state: "revoked" }),
      named("Jos\xc3\xa9"),
    ]);
  });

  await t.step("leaves others the whole fleet, until requireAccessRules shuts them out", async () => {
    for (const headers of [{}, named("bob")]) assertStringIncludes((await ask("/devices", headers)).text, FOREIGN);
    await using strict = await fleet.serve({ requireAccessRules: true });
    const lead = await allow("person", { name: "lead", allDevices: true });
    await assertNoPage(strict, [{}, named("bob"), { "x-forwarded-user": "lead" }]);
    assertEquals((await strict.ask("/", lead)).status, 200);
    assertEquals((await strict.ask(DEVICES, await allow("program"))).status, 200);
    for (const path of OPEN_PATHS) assertEquals((await strict.ask(path)).status, 200);
    const nats = { servers: ["tls://nats.example"] };
    await assertRejects(async () => dashboardConfig({ nats, requireAccessRules: true }, ""), Error, "needs helpDesk");
  });

  await t.step("holds a name to its rule without the proxy's secret, and without a help desk", async () => {
    await using plain = await fleet.serve({ helpDesk: undefined });
    await allow("person", { name: "cy" });
    const headers = { "x-forwarded-user": "cy", "sec-fetch-site": "same-origin" };
    for (const [to, refusal] of [[dashboard, 403], [plain, 409]] as const) {
      for (const page of SCOPED_PAGES) {
        const { status, text } = await visit(to, page, headers);
        assertEquals(status, asksDevice(page) ? refusal : 200, page);
        assertHides(text, page, "south");
      }
    }
    const program = await allow("program");
    for (const route of API.filter(asksDevice)) {
      assertStringIncludes((await visit(plain, route, program)).json.message, "dashboard.json has no helpDesk");
    }
    assertEquals((await plain.ask(DEVICES, program)).status, 200);
    assertEquals(devices.asked, []);
  });

  await t.step("never answers with a page where a proxy may have seen /api/", async () => {
    async function contentType(target: string, headers: Headers): Promise<string | undefined> {
      const connection = await Deno.connect({ hostname: "127.0.0.1", port: dashboard.port });
      const lines = Object.entries({ host: "127.0.0.1", connection: "close", ...headers }).map((pair) =>
        pair.join(": ")
      );
      await connection.write(new TextEncoder().encode(`GET ${target} HTTP/1.1\r\n${lines.join("\r\n")}\r\n\r\n`));
      return /^content-type: (.*)\r$/im.exec(await new Response(connection.readable).text())?.[1];
    }
    const targets = ["/api", "/api/", "/api/v2/x", "/api/../devices", "/api/%2e%2e/devices", "/api/..\\devices"];
    targets.push("//api/v1", "/%61pi/v1", "/api%2Fv1", "/./api/v1", "/devices/x%2F..%2F..%2Fapi/v1", "/api/%ff%0A");
    const program = await allow("program");
    for (const headers of [{}, program, { host: "fleet.example" }, { host: "127.0.0.1?" }, { host: "a b" }]) {
      for (const target of targets) assertEquals(await contentType(target, headers), "application/json", target);
    }
    assertStringIncludes(await contentType("/deployments/api", {}) ?? "", "text/html");
    const { headers, status } = await ask(`${DEVICES}/${OWN}`, program, "DELETE");
    assertEquals([status, headers.get("allow")], [405, "GET"]);
  });

  await t.step("pages and filters the devices, and hides no outage although no operator runs", async () => {
    const program = await allow("program");
    const list = async (query: string) => {
      const { items, next } = (await ask(`${DEVICES}?${query}`, program)).json;
      return [items.map(({ name }: DeviceSummary) => name).join(), next];
    };
    assertEquals(await list("limit=3"), ["till-1,till-2,till-3", "till-3"]);
    assertEquals(await list("limit=1&after=till-3"), ["till-4", undefined]);
    assertEquals(await list("hasProblems=true"), ["till-2,till-3", undefined]);
    assertEquals(await list("hasProblems=false&selector=site=north-shop"), ["till-1,till-4", undefined]);
    assertEquals(await list("search=host-till-2"), ["till-2", undefined]);
    for (const query of ["selector=region=south", "search=south"]) assertEquals(await list(query), ["", undefined]);
    const items: DeviceSummary[] = (await ask(DEVICES, program)).json.items;
    assertEquals(items.map((one) => [one.health, one.containers[0]?.state, one.problems.map(({ code }) => code)]), [
      ["up", "running", []],
      ["down", "failed", ["AgentsBlocked", "SharedId", "DeploymentFailing"]],
      ["silent", "unknown", ["DevicesSilent"]],
      ["retired", "running", []],
    ]);
    const person = await allow("person");
    for (const { name } of items) assertHides((await ask(`/devices/${name}`, person)).text, name, "south", VARIABLE);
  });

  await t.step("names the field, the problem and the limit of bad input, and recreates nothing", async () => {
    const program = await allow("program");
    const refusal = async (path: string, body?: string) => {
      const { json, status } = await ask(DEVICES + path, program, body === undefined ? "GET" : "POST", body);
      return `${status} ${json.message}`;
    };
    assertEquals(await refusal("?limit=101"), "400 limit: is 101, must be from 1 to 100");
    assertEquals(await refusal(`/${OWN}/logs?container=app`), "400 deployment: is missing, and container needs it");
    assertEquals(
      await refusal(`/${OWN}/restart`, RESTART_BODY.replace("}", ',"recreate":true}')),
      "400 recreate: is unknown; allowed here: deployment, container",
    );
    assertEquals(devices.asked, []);
  });

  await t.step("records a rule's reads and restarts under its name, and refuses it once it is revoked", async () => {
    const program = await allow("program", { name: "back-office" });
    for (const route of API) await visit(dashboard, route, program);
    const history = await succeeds(`history --by back-office ${asAdmin(fleet.plane)}`);
    for (const act of [/logs/i, /usage/i, /restart/i]) assert(act.test(history), history);
    await succeeds(`access revoke back-office --yes ${asAdmin(fleet.plane)}`);
    assertEquals((await ask(DEVICES, program)).json.code, "E_RULE_REVOKED");
  });

  await t.step("limits each rule's open requests, and lets no device take them all", async () => {
    const [program, other] = [await allow("program", { allDevices: true }), await allow("program")];
    const { promise, resolve } = Promise.withResolvers<void>();
    Object.assign(devices, { asked: [], mayAnswer: promise });
    const measure = (device: string, headers = program) => ask(`${DEVICES}/${device}/usage`, headers);
    const open = [measure(OWN, other)];
    for (
      const [asked, refused, full] of [[OWN, OWN, "2 requests to this device"], [
        FOREIGN,
        "till-2",
        "4 requests to devices",
      ]] as const
    ) {
      open.push(measure(asked), measure(asked));
      await waitUntil("the requests", () => devices.asked.length === open.length);
      const { json, status } = await measure(refused);
      assertEquals(status, 429);
      assertStringIncludes(json.message, `${full} open already; wait`);
    }
    resolve();
    for (const { status } of [...await Promise.all(open), await measure(OWN)]) assertEquals(status, 200);
  });

  await t.step("limits each rule's rate, and does not count wrong tokens against it", async () => {
    const program = await allow("program", { name: "busy" });
    const burst = (headers: Headers) =>
      Promise.all(Array.from({ length: REQUESTS_BURST }, () => ask("/api/", headers)));
    await burst({ authorization: `Bearer ${newApiToken("busy")}` });
    assert((await burst(program)).every(({ status }) => status === 404));
    const limited = await waitUntil(
      "the limit",
      async () => (await burst(program)).find(({ status }) => status === 429),
    );
    assertEquals([limited.json.code, limited.headers.get("retry-after")], ["E_RATE_LIMIT", "1"]);
    assertEquals((await ask(DEVICES, await allow("program"))).status, 200);
  });
});

Deno.test("a team's dashboard whose control plane is in trouble", async (t) => {
  await using fleet = await startRuledFleet();
  const { allow, bus, named, plane } = fleet;
  const [program, person] = [await allow("program"), await allow("person")];
  await using dashboard = await fleet.serve();
  /** The API's code, and the statuses of a page for a person with a rule and for one without. */
  const outcomes = async ({ ask } = dashboard) => [
    (await ask(DEVICES, program)).json.code,
    (await ask("/devices", person)).status,
    (await ask("/devices", named("bob"))).status,
  ];
  const becomes = (...expected: unknown[]) =>
    waitUntil(`${expected}`, async () => `${await outcomes()}` === `${expected}`, undefined, 200);

  await t.step("admits no rule during a restore, or after the server has gone back", async () => {
    await fleet.put(BUCKETS.deviceHeartbeat, alarmKey("hold"), { hold: "restored" });
    assertEquals(await outcomes(), ["E_RESTORING", 503, 200]);
    await (await bus.bucket(BUCKETS.deviceHeartbeat)).delete(alarmKey("hold"));
    assertEquals(await outcomes(), [undefined, 200, 200]);
    await fleet.setStatus(FOREIGN, { blocked: "the server went back", blockedBy: ["server-went-back"] });
    await becomes("E_RESTORING", 503, 200);
    await fleet.setStatus(FOREIGN);
    await becomes(undefined, 200, 200);
  });

  await t.step("frees a person whose rule is deleted, but not one whose rule is lost", async () => {
    const leaver = await allow("person", { name: "leaver", state: "revoked" });
    await (await bus.bucket(BUCKETS.accessRules)).delete(accessRuleKey("leaver"));
    await waitUntil("the deletion", async () => (await dashboard.ask("/runs", leaver)).status === 200);
    await bus.core.apiCall(`${API_PREFIX}.STREAM.PURGE.${streamName(BUCKETS.accessRules)}`, null, "lose the rules");
    assertEquals(await outcomes(), ["E_TOKEN", 403, 200]);
  });

  await t.step("takes a missing bucket for an empty one only if an operator works without it", async () => {
    await bus.core.apiCall(`${API_PREFIX}.STREAM.DELETE.${streamName(BUCKETS.accessRules)}`, null, "lose the bucket");
    assertEquals(await outcomes(), ["E_BUS_UNREACHABLE", 503, 200]);
    await using restarted = await fleet.serve();
    assertEquals(await outcomes(restarted), ["E_BUS_UNREACHABLE", 503, 503]);
    await fleet.put(BUCKETS.taskHistory, OPERATOR_HEARTBEAT_KEY, {});
    assertEquals(await outcomes(restarted), ["E_BUS_UNREACHABLE", 200, 200]);
    await (await bus.bucket(BUCKETS.taskHistory)).delete(OPERATOR_HEARTBEAT_KEY);
  });

  await t.step("serves people as before if NATS has a configuration without access rules", async () => {
    const file = `${plane.dir}/nats-1/nats.conf`;
    await Deno.writeTextFile(file, (await Deno.readTextFile(file)).replaceAll(BUCKETS.accessRules, "unused"));
    await plane.server.restart();
    await using earlier = await fleet.serve();
    assertEquals(await outcomes(earlier), ["E_BUS_UNREACHABLE", 200, 200]);
    assertHides((await earlier.ask("/")).text, "/", BUCKETS.accessRules);
  });

  await t.step("without NATS, shuts out only the holders of rules, and tells them why", async () => {
    await plane.server.stop();
    await becomes("E_BUS_UNREACHABLE", 503, 200);
    assertStringIncludes((await dashboard.ask("/devices", person)).text, "NATS");
  });
});
