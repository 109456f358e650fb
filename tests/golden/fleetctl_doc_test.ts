/**
 * The fleetctl guide and its reference pages match the program: their samples are the golden files, and they mention
 * every option, exit code and reason.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { decodeProblems } from "../../contracts/decode_problems.ts";
import { DESIRED_REASONS } from "../../fleet/releases/attempt.ts";
import { DEPLOYMENT_PHASE_NAMES } from "../../fleet/deployments/device_list.ts";
import { RELEASE_PHASE_NAMES } from "../../fleet/releases/device_list.ts";
import { TASK_PHASE_NAMES } from "../../fleet/tasks/device_list.ts";
import { connectionConfig } from "../../fleetctl/connection/settings.ts";
import { EXIT, EXIT_MEANINGS } from "../../fleetctl/errors.ts";
import { readManifest } from "../../fleetctl/manifest/read_manifest.ts";
import { parseLine } from "../../testing/fleetctl/memory_fleetctl.ts";

const PAGES = [
  "",
  "/manifests",
  "/tasks",
  "/schedules",
  "/artifacts",
  "/nats",
  "/advice",
  "/scripting",
  "/status",
  "/history",
  "/kubectl",
  "/../operations/holds",
];
const DOC = PAGES.map((page) => Deno.readTextFileSync(new URL(`../../docs/fleetctl${page}.md`, import.meta.url))).join(
  "\n",
);
const SAMPLES = new URL("fleetctl/", import.meta.url);
/** Shown in the tests only: the documentation has a longer one. */
const NOT_SHOWN = new Set(["describe_device_new.txt"]);

Deno.test("docs/fleetctl.md shows every sample as the program prints it", async () => {
  for await (const { name } of Deno.readDir(SAMPLES)) {
    const sample = await Deno.readTextFile(new URL(name, SAMPLES));
    assert(
      NOT_SHOWN.has(name) || DOC.includes(`\`\`\`text\n${sample.trimEnd()}\n\`\`\``),
      `${name} is shown otherwise`,
    );
  }
});

Deno.test("docs/fleetctl.md names every command, option, count and exit code", async () => {
  const commands = ["apply", "get", "watch", "describe", "delete", "release pause", "release resume", "release retry"];
  const more = [
    "device confirm",
    "device hold",
    "device retire",
    "device replace",
    "release devices",
    "release status",
    "release proceed",
    "wait",
    "label",
    "version",
    "completion",
    "deployment devices",
    "task run",
    "task get",
    "task watch",
    "task devices",
    "task history",
    "status",
    "release history",
    "schedule history",
    "schedule run-now",
    "schedule suspend",
    "schedule resume",
    "artifact push",
    "artifact inspect",
    "device enroll",
    ...["init", "check", "backup", "restore", "resume"].map((command) => `nats ${command}`),
  ];
  for (const command of [...commands, ...more]) {
    assert(DOC.includes(`fleetctl ${command}`), command);
    const help = await parseLine(`${command} --help`);
    assert(help.kind === "text");
    for (const [option] of help.text.matchAll(/--[a-z][a-z-]+/g)) assert(DOC.includes(option) || SHORT[option], option);
  }
  const root = await parseLine("--help");
  assert(root.kind === "text");
  for (const [option] of root.text.matchAll(/--[a-z][a-z-]+/g)) assert(DOC.includes(option) || SHORT[option], option);
  for (const [variable] of root.text.matchAll(/FLEETCTL_[A-Z_]+/g)) assert(DOC.includes(variable), variable);
  for (const phase of [...RELEASE_PHASE_NAMES, ...DEPLOYMENT_PHASE_NAMES, ...TASK_PHASE_NAMES]) {
    assert(DOC.includes(`\`${phase}\``), phase);
  }
  for (const [code, meaning] of EXIT_MEANINGS) assert(DOC.includes(`| ${code} | ${meaning} |`), meaning);
  assert(DOC.includes(`| ${EXIT.outputClosed} |`));
});

/** Options that the documentation shows by their short names. */
const SHORT: Readonly<Record<string, true>> = { "--file": true, "--output": true, "--selector": true, "--help": true };

Deno.test("docs/fleetctl.md explains every reason that keeps a device from its release", () => {
  const well = new Set(["UpToDate", "Upgrading"]);
  for (const reason of DESIRED_REASONS) assert(well.has(reason) || DOC.includes(`\`${reason}\``), reason);
});

Deno.test("docs/fleetctl.md shows documents and settings that are right", () => {
  const block = (language: string) => new RegExp(`\`\`\`${language}\\n([^]*?)\`\`\``).exec(DOC)?.[1] ?? "";
  const { inputs, problems } = readManifest("docs", new TextEncoder().encode(block("yaml")));
  assertEquals([problems, inputs.map(({ input }) => input.kind)], [[], [
    "Device",
    "AgentRelease",
    "FleetDeployment",
    "TaskRun",
  ]]);
  assertEquals(decodeProblems(connectionConfig, JSON.parse(block("json"))), []);
});
