import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { FleetError } from "../contracts/core/errors.ts";
import { RESOURCE_KINDS } from "../contracts/resources/resource.ts";
import { namesOfKind } from "../fleet/kinds/registry.ts";
import { MemoryFleet, sampleDeviceStatus } from "../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../testing/fleetctl/memory_fleetctl.ts";
import type { ConnectionFlags } from "./connection/settings.ts";
import { readManifest } from "./manifest/read_manifest.ts";
import { EXIT_MEANINGS } from "./errors.ts";

async function usageOf(line: string): Promise<string> {
  const parsed = await parseLine(line);
  assert(parsed.kind === "usage", `${line}: ${JSON.stringify(parsed)}`);
  return parsed.text;
}

async function connectionOf(line: string): Promise<ConnectionFlags | undefined> {
  let flags: ConnectionFlags | undefined;
  await runLine(await MemoryFleet.open(), line, {
    resolveConnection: (given) => {
      flags = given;
      return Promise.reject(new FleetError("Cannot connect", { code: "E_USAGE" }));
    },
  });
  return flags;
}

Deno.test("fleetctl passes names, selectors and phases to the command", async () => {
  const fleet = await MemoryFleet.open();
  const rolledBack = sampleDeviceStatus({ desiredRelease: "a", desiredReason: "RolledBack" });
  await fleet.device("d1", [], rolledBack, { site: "lab", rack: "7", empty: "" });
  await fleet.device("d2", [], sampleDeviceStatus({ desiredRelease: "a" }), { site: "lab", rack: "7" });
  for (const name of ["a", "b", "c"]) await fleet.release(name);
  await fleet.deployment("web.eu");
  const cases = {
    "get release b a -o name": "agentrelease/b\nagentrelease/a\n",
    "get devices -l site=lab,rack=7 -l empty= -o name": "device/d1\n",
    "get device/d1 device/d2 --output name": "device/d1\ndevice/d2\n",
    "get fleetdeployment/web.eu -o name": "fleetdeployment/web.eu\n",
    "release devices a -o name": "device/d1\ndevice/d2\n",
    "release devices a --phase rolledBack -o name": "device/d1\n",
    "release devices a --phase rolled-back -o name": "device/d1\n",
    "release pause a b --yes": "agentrelease/a paused\nagentrelease/b paused\n",
    "delete agentrelease/x --ignore-not-found": "",
    "device confirm d1": "device/d1 confirmed\n",
  };
  for (const [line, out] of Object.entries(cases)) assertEquals(await runLine(fleet, line), { code: 0, out, err: "" });
  const { err } = await runLine(fleet, "deployment devices web.eu --phase failed");
  assertEquals(err, "fleetctl: web.eu has no matching devices in phase failed\n");
});

Deno.test("fleetctl task run builds the spec from its options", async () => {
  const fleet = await MemoryFleet.open();
  await runLine(fleet, "task run full --group a --group b -l site=lab --deadline 90m --yes");
  await runLine(fleet, "task run plain --group a --yes");
  const targetSelector = { matchLabels: { site: "lab" } };
  assertEquals((await fleet.store.list("TaskRun")).map(({ spec }) => spec), [
    { allowedGroups: ["a", "b"], targetSelector, deadlineSeconds: 5_400, systemUpgradeV1: {} },
    { allowedGroups: ["a"], targetSelector: {}, deadlineSeconds: 21_600, systemUpgradeV1: {} },
  ]);
  assertEquals((await runLine(fleet, "task get plain -o name")).out, "taskrun/plain\n");
  assertStringIncludes((await runLine(fleet, "task history up")).err, "no finished task is named up");
  assertEquals((await parseLine("task devices up --phase failed --reason DiskFull")).kind, "run");
});

Deno.test("fleetctl apply --help shows a valid manifest of every kind", async () => {
  const [, examples = ""] = (await parseLine("apply --help")).text.split("Example manifests:\n");
  const yaml = examples.replaceAll(/^ {2}/gm, "").replace("//…", "//host.example/agent").replace("…", "a".repeat(64));
  const { inputs, problems } = readManifest("help", new TextEncoder().encode(yaml));
  assertEquals([problems, inputs.map(({ input }) => input.kind)], [[], [...RESOURCE_KINDS]]);
});

Deno.test("fleetctl takes connection options before and after the command", async () => {
  const expected = { servers: ["nats://a", "nats://b"], user: "u", passwordFile: "p", timeoutSeconds: 3 };
  for (
    const line of [
      "--server nats://a --server nats://b --user u --password-file p --timeout 3 get devices",
      "get devices --server nats://a --server nats://b --user u --password-file p --timeout 3",
    ]
  ) {
    assertEquals(await connectionOf(line), expected);
  }
  assertEquals(await connectionOf("get devices"), { servers: [] });
});

Deno.test("fleetctl takes a timeout up to its limit", async () => {
  for (const seconds of [1, 2, 3_599, 3_600]) {
    assertEquals((await connectionOf(`--timeout ${seconds} get devices`))?.timeoutSeconds, seconds);
  }
  assertEquals((await connectionOf("--timeout 1m5s get devices"))?.timeoutSeconds, 65);
});

Deno.test("fleetctl takes a name with its kind, as commands print it, but not with another kind", async () => {
  for (const line of ["release undo agentrelease/a", "deployment history fleetdeployment/a", "logs device/a"]) {
    assert(await connectionOf(line), line);
  }
  assertStringIncludes(await usageOf("release undo device/a"), '"device/a"');
});

Deno.test("fleetctl explains an invalid command line, and suggests a correction", async () => {
  const cases: Record<string, string> = {
    "gte devices": "unknown command 'gte'",
    "get devics": "did you mean devices?",
    "get": "missing required argument 'kind'",
    "get devices --selektor a=b": "(Did you mean --selector?)",
    "get devices -l site": "Expected label=value",
    "get devices -l a=b,a=c": "Label a has two values",
    "get devices -l a=b!": "--selector.a: is not a label value",
    "get devices -o xml": "Allowed choices are table, json, yaml, name",
    "watch devices -o yaml": "Allowed choices are table, json, name",
    "describe device": "missing device name",
    "describe till-2": "; for a device: fleetctl describe device till-2",
    "describe device/": '"": must be a device id',
    "get device Bad_Name": '"Bad_Name": is not a device id (lower-case letters',
    "get release a..b": '"a..b": is not a resource name',
    "release pause A": '"A": is not a resource name',
    "release devices A": '"A": is not a resource name',
    "describe device/a b": "must be KIND/NAME",
    "delete device/a release/b": "all names must be of one kind",
    "delete -f web.yaml": "delete takes names, not -f; use 'fleetctl delete KIND NAME...'",
    "delete --file=web.yaml": "'fleetctl apply -f FILE --dry-run' lists",
    "delete -l site=lab": "fleetctl get KIND -l site=lab -o name | xargs fleetctl delete --dry-run",
    "delete device d1 --selector a;b": "fleetctl get devices -l 'a;b' -o name",
    "delete release --all": "not --all; preview with: fleetctl get releases -o name | xargs",
    "apply": "missing manifest",
    "apply -f - -f -": "-f - can be given only once",
    "apply -f a extra": "too many arguments",
    "release devices x --phase fialed": "did you mean failed?",
    "release devices": "missing required argument 'name'",
    "release": "Usage: fleetctl release",
    "--timeout 0 get devices": "whole seconds from 1 to 3600",
    "--timeout 3601 get devices": "whole seconds from 1 to 3600",
    "--password x get devices": "unknown option '--password'",
    "task run up": "required option '--group <group>'",
    "task run Up --group a": "is not a resource name",
    "task run up --group a --deadline 8d": "from 60s to 7d",
    "task run up --group a --deadline 59s": "from 60s to 7d",
    "task run up --group a --deadline soon": "from 60s to 7d",
    "task run up --group a --group a": "fleetctl: --group",
    "task devices up --reason no-reason": "fleetctl: --reason",
    "task devices up --phase cancelled": "Expected one of targets",
    "task cancel up": "unknown command 'cancel'",
    "task history Not_A_Name": "is not a resource name",
    "": "Usage: fleetctl",
  };
  for (const [line, expected] of Object.entries(cases)) {
    const text = await usageOf(line);
    assert(text.includes(expected), `${JSON.stringify(line)} gave ${text}`);
    assert(!text.startsWith("error:"), text);
  }
});

Deno.test("fleetctl gives help with examples, and the version", async () => {
  const parsed = await parseLine("--version");
  assertEquals(parsed, { kind: "text", text: "1.2.3\n" });
  for (const name of ["apply", "get", "describe", "watch", "delete", "release"]) {
    for (const line of [`${name} --help`, `help ${name}`]) {
      const help = await parseLine(line);
      assert(help.kind === "text" && help.text.includes("Examples:"), line);
      assert(help.text.includes(`fleetctl ${name}`));
    }
  }
  const root = await parseLine("--help");
  assert(root.kind === "text");
  const unwrapped = root.text.replaceAll(/\n {7}/g, " ");
  for (const [code, meaning] of EXIT_MEANINGS) assert(unwrapped.includes(`${code}  ${meaning}`), meaning);
});

Deno.test("the help describes each kind in one line, because a wrapped line would lose its indent", async () => {
  const help = await parseLine("--help");
  assert(help.kind === "text");
  const kinds = help.text.split("\n\n").find((paragraph) => paragraph.startsWith("  device "));
  assertEquals(kinds?.split("\n").length, RESOURCE_KINDS.length);
});

Deno.test("fleetctl accepts every name of every kind, and suggests one for a typo", async () => {
  for (const kind of RESOURCE_KINDS) {
    for (const name of namesOfKind(kind)) {
      const { out } = await runLine(await MemoryFleet.open(), `get ${name.toUpperCase()} -o json`);
      assertEquals(JSON.parse(out).kind, `${kind}List`, name);
    }
  }
  assert(
    (await usageOf("get deplyoments")).includes(
      "use devices, releases, deployments, tasks or schedules; did you mean deployments?",
    ),
  );
  assert((await usageOf("deployment devices web --phase faild")).includes("did you mean failed?"));
  assert((await usageOf("deployment devices -web-")).startsWith("fleetctl: "));
});
