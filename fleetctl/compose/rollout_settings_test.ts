import { assertEquals, assertStringIncludes } from "@std/assert";
import { parse } from "yaml";
import { fleetctl } from "../../testing/fleetctl/run_command.ts";
import { inTempDir } from "../../testing/temp_files.ts";
import { EXIT } from "../errors.ts";

const SERVICES = "services:\n  web: {image: nginx, restart: always, healthcheck: {test: ok}}\n";
const FULL = `x-harmony-fleet:
  groups: [edge, lab]
  selector: {site: "\${SITE:-harbour}", rack: 07, canary: true}
  window: {days: [Saturday, Sun], start: 02:00, end: "04:00", timeZone: Europe/Berlin}
  soak: 1h30m
  maxInFlight: 20
${SERVICES}`;

async function run(files: readonly string[], flags = "") {
  let result = { code: -1, err: "", out: "" };
  await inTempDir(async (dir) => {
    for (const [index, text] of files.entries()) await Deno.writeTextFile(`${dir}/${index}.yaml`, text);
    const names = files.map((_, index) => `${dir}/${index}.yaml`).join(" ");
    result = await fleetctl(`deployment from-compose ${names} --name shop ${flags}`);
  });
  return result;
}

async function convert(files: readonly string[], flags = "") {
  const result = await run(files, flags);
  const { podmanV0: _, ...settings } = parse(result.out)?.spec ?? {};
  return { code: result.code, err: result.err, settings };
}

Deno.test("from-compose reads groups, selector, window, soak and maxInFlight from the file", async () => {
  const settings = {
    allowedGroups: ["edge", "lab"],
    targetSelector: { matchLabels: { site: "harbour", rack: "07", canary: "true" } },
    window: { days: ["Saturday", "Sun"], start: "02:00", end: "04:00", timeZone: "Europe/Berlin" },
    soakSeconds: 5_400,
    maxInFlight: 20,
  };
  assertEquals(await convert([FULL]), { code: EXIT.ok, err: "", settings });
  assertEquals((await convert([FULL], "--group test")).settings, { ...settings, allowedGroups: ["test"] });
  const override = "x-harmony-fleet: {groups: test, selector: [site=lab], window: {days: [Mon]}, soak: !reset null}";
  assertEquals((await convert([FULL, override])).settings, {
    allowedGroups: ["test"],
    targetSelector: { matchLabels: { site: "lab", rack: "07", canary: "true" } },
    window: { ...settings.window, days: ["Mon"] },
    maxInFlight: 20,
  });
});

Deno.test("from-compose needs a group from the file or the command line", async () => {
  const { code, err } = await convert([SERVICES]);
  assertEquals(code, EXIT.usage);
  assertStringIncludes(err, "pass --group, or set x-harmony-fleet.groups");
});

Deno.test("from-compose names the line, the key and the limit of a wrong rollout setting", async () => {
  const cases = {
    "windw: {}": "windw: is not a known key; use window",
    "window: {start: 02:00, end: 04:00, timezone: UTC}": "window.timezone: is not a known key",
    "window: {start: 2am, end: 04:00}": "window: start: is not a time of day",
    "window: {end: 04:00}": "window: start: is missing",
    "window: 02:00-04:00": "window: must be a mapping",
    "window: {days: [], start: 02:00, end: 04:00}": "window: days: has 0 items, at least 1",
    "selector: {matchLabels: {site: lab}}": "selector.matchLabels: is not needed",
    "selector: [site]": "selector.site: needs a value",
    "selector: site=lab,rack=7": "selector: site: is not a label value",
    "soak: 600": "soak: must be a duration with its unit",
    "soak: 24h1s": "soak: is 24h1s, at most 24h",
    "rollBack: never": "rollBack: must be true or false",
    "soakSeconds: 86401": "soakSeconds: is 86401",
    "allowedGroups: [lab]": "allowedGroups: is set by groups too",
    "targetSelector: {matchLabels: {site: }}": "targetSelector: site: ",
    "deviceEnv: {}": "deviceEnv: belongs under x-harmony-fleet inside a service",
    "podmanV0: {}": "podmanV0: is not a known key; use groups, selector",
    "maxInFlight: 0": "maxInFlight: is 0",
  };
  for (const [line, message] of Object.entries(cases)) {
    const { code, err } = await convert([`x-harmony-fleet:\n  groups: [edge]\n  ${line}\n${SERVICES}`]);
    assertStringIncludes(err, `0.yaml:3: error: x-harmony-fleet.${message}`);
    assertEquals([code, err.match(/error: /g)?.length], [EXIT.badDocument, 1], err);
  }
  assertEquals((await convert([FULL.replace("1h30m", "24h")])).settings.soakSeconds, 86_400);
});

Deno.test("from-compose points out a rollout key that is misspelled, or indented into a service", async () => {
  const { err } = await convert([FULL.replace("harmony-fleet", "harmony_fleet")], "--group edge");
  assertStringIncludes(err, "warning: x-harmony_fleet: is ignored; did you mean x-harmony-fleet?");
  const indented = await convert([SERVICES.replace("always", "always, x-harmony-fleet: {soak: 1m}")], "--group edge");
  assertStringIncludes(
    indented.err,
    "error: services.web.x-harmony-fleet.soak: belongs under x-harmony-fleet at the top",
  );
});

Deno.test("from-compose takes the deployment's other fields under their own names", async () => {
  const targets = { allowedGroups: ["edge"], targetSelector: { matchLabels: { rack: "7" } } };
  const settings = { ...targets, soakSeconds: 0, rollBack: false, waitForOffline: true };
  const file = `x-harmony-fleet: ${JSON.stringify(settings)}\n${SERVICES}`;
  assertEquals(await convert([file]), { code: EXIT.ok, err: "", settings });
});

const TILL = `services:
  till:
    image: nginx
    command: [serve]
    cap_add: [NET_RAW]
    healthcheck: {test: [CMD, check]}
    x-harmony-fleet:
`;

Deno.test("from-compose merges a service's own fields into its container, with variables and overrides", async () => {
  const fields = `
      deviceEnv: {SHOP: {from: label, label: site, default: 007}}
      healthCheck: {restart: true, retries: "\${RETRIES}"}
      capabilities: {add: [NET_ADMIN]}
      command: [sleep, 5]`;
  const override = "services: {till: {x-harmony-fleet: {deviceEnv: {SHOP: {label: shop}}}}}";
  const { code, err, out } = await run([TILL + fields, override], "--group edge --env RETRIES=4");
  assertEquals(code, EXIT.ok, err);
  const [{ capabilities, command, deviceEnv, healthCheck }] = parse(out).spec.podmanV0.containers;
  assertEquals(deviceEnv, { SHOP: { from: "label", label: "shop", default: "007" } });
  assertEquals(healthCheck, { command: ["check"], retries: 4, restart: true });
  assertEquals([capabilities, command], [{ add: ["NET_RAW", "NET_ADMIN"] }, ["sleep", "5"]]);
});

Deno.test("from-compose names the line of a wrong field of a container", async () => {
  const cases = {
    "devicEnv: {}": "devicEnv: is not a known key; use deviceEnv",
    "name: other": "name: is not a known key",
    "command: sleep 5": "command: must be a list",
    "deviceEnv: [SHOP]": "deviceEnv: must be a mapping",
    "deviceEnv: {SHOP: {from: moon}}": "deviceEnv: in the manifest, deviceEnv.SHOP.from: ",
    "healthCheck: {retries: 0}": "healthCheck: in the manifest, healthCheck.retries: is 0",
  };
  for (const [line, message] of Object.entries(cases)) {
    const { code, err, out } = await run([`${TILL}      ${line}`], "--group edge");
    assertStringIncludes(err, `0.yaml:8: error: services.till.x-harmony-fleet.${message}`);
    assertEquals([code, out], [EXIT.badDocument, ""]);
  }
});

Deno.test("from-compose lets an override file add to a container's lists, and replace its command", async () => {
  const volume = (name: string) => `{type: named, source: ${name}, target: /${name}}`;
  const base = `${TILL}      {command: [first], volumes: [${volume("data")}]}`;
  for (const [tag, sources] of [["", ["data", "cache"]], ["!override", ["cache"]]]) {
    const override = `services: {till: {x-harmony-fleet: {command: [second], volumes: ${tag} [${volume("cache")}]}}}`;
    const { code, err, out } = await run([base, override], "--group edge");
    assertEquals(code, EXIT.ok, err);
    const [{ command, volumes }] = parse(out).spec.podmanV0.containers;
    assertEquals([command, volumes.map(({ source }: { source: string }) => source)], [["second"], sources]);
  }
});
