import { assertEquals, assertStringIncludes } from "@std/assert";
import { parse } from "yaml";
import { fleetctl } from "../../testing/fleetctl/run_command.ts";
import { inTempDir } from "../../testing/temp_files.ts";
import { EXIT } from "../errors.ts";

const SERVICES = "services:\n  web: {image: nginx, restart: always}\n";
const FULL = `x-harmony-fleet:
  groups: [edge, lab]
  selector: {site: "\${SITE:-harbour}", rack: 07, canary: true}
  window: {days: [Saturday, Sun], start: 02:00, end: "04:00", timeZone: Europe/Berlin}
  soak: 1h30m
  maxInFlight: 20
${SERVICES}`;

async function convert(files: readonly string[], flags = "") {
  let result = { code: -1, err: "", out: "" };
  await inTempDir(async (dir) => {
    for (const [index, text] of files.entries()) await Deno.writeTextFile(`${dir}/${index}.yaml`, text);
    const names = files.map((_, index) => `${dir}/${index}.yaml`).join(" ");
    result = await fleetctl(`deployment from-compose ${names} --name shop ${flags}`);
  });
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
    "windw: {}": "windw: is not a known key; use groups, selector, window",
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
  assertStringIncludes(indented.err, "error: services.web.x-harmony-fleet: belongs at the top level");
});
