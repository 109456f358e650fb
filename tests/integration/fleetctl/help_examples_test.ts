/**
 * Follows the examples on every page of fleetctl's help, and then again as for the next version. An example that works
 * only once must be listed here, with the message that tells the user why.
 */
import { assert, assertEquals } from "@std/assert";
import { Command } from "commander";
import { dirname } from "node:path";
import { pathOf } from "../../../build/reference/commands.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { API_VERSION, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { logsSubject, restartSubject, usageSubject } from "../../../contracts/subjects.ts";
import { CALLOUT_HEARTBEAT_KEY, KEYS, TOKENS } from "../../../fleet/logins/records.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { splitCommand } from "../../../fleetctl/compose/units.ts";
import { openFleet } from "../../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../../fleetctl/connection/settings.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { listInputs, readInput } from "../../../fleetctl/manifest/read_input.ts";
import { addCommands, runFleetctl } from "../../../fleetctl/run_fleetctl.ts";
import { CommandRunner, type FleetctlWorld } from "../../../fleetctl/runner.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { registryFlags } from "../../../testing/fleetctl/push_deltas.ts";
import { programBytes } from "../../../testing/samples/artifact_bytes.ts";
import { evolvingLayers } from "../../../testing/samples/layer_samples.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { type RegistryWorld, withRegistry } from "../artifacts/running_registry.ts";

/** The help's own version, and the next. */
const VERSIONS = ["1.5.0", "1.6.0"];

/** These run until they are stopped, or need a device, operator, cluster or Zitadel. Only their words are checked. */
const NOT_RUN =
  /^(?:demo|dashboard|exec|port-forward|volume|watch|wait|task watch|schedule run-now)\b| (?:-w|--wait|--follow|--namespace|--zitadel-token-file)\b|…/;

/** Examples that may be refused, each with what the refusal must say. */
const REFUSALS: readonly (readonly [example: RegExp, says: RegExp, when: "again" | "always"])[] = [
  [/ delete /, /not found|there is no/, "again"],
  [/ task run (?!os-)/, /a task runs only once; use another name/, "again"],
  [/ device approve edge-/, /no device .* waits for approval/, "again"],
  [/ device reboot device-1/, /it is retired/, "again"],
  [/ token create /, /exists; delete it, or name another file/, "again"],
  [/ token extend /, /it is revoked/, "again"],
  [/ access add /, /it exists/, "again"],
  [/ access revoke /, /no such rule/, "again"],
  // The fleet has no operator, and so no status and no history.
  [/ (?:release|deployment) status /, /has not processed this spec yet/, "always"],
  [/ (?:release|deployment) undo /, /no earlier \w+ is on record|no rollout of generation 3/, "always"],
  [/ task history /, /no finished task/, "always"],
  [/ nats move(?: --withdraw)?$/, /Moved: 0 of/, "always"],
  // Nobody reloads the server after the examples of 'device enroll'.
  [/ nats check /, /device-7 cannot log in/, "always"],
];

const PUSH = "artifact push fleet-agent oci://registry.example/fleet/agent:1.5.0 --agent-version 1.5.0";
const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));

/** The examples of each page that has some, without their comments. */
async function helpPages(): Promise<Map<string, string[]>> {
  const root = new Command("fleetctl");
  addCommands(root, new CommandRunner({ version: "0.0.0" } as FleetctlWorld, () => ({ servers: [] })));
  const withChildren = (command: Command): Command[] => [command, ...command.commands.flatMap(withChildren)];
  const pages = new Map<string, string[]>();
  for (const command of withChildren(root)) {
    const page = [...pathOf(command), "--help"].join(" ");
    const text = (await parseLine(page)).text.replaceAll(/ \\\n +/g, " ");
    const examples = text.match(/(?<=^ {2})(?:\S+ )*fleetctl(?: \S+)+/gm)?.filter((line) =>
      /(?:^|\| )fleetctl/.test(line)
    );
    // Some commands share their examples.
    const isNew = !pages.values().some((other) => other.join() === examples?.join());
    if (examples?.length && isNew) pages.set(page, examples);
  }
  return pages;
}

testWith(
  "docker-registry",
  "every example of the help works, and works again for the next version",
  (program) =>
    withRegistry(program, { tokens: false }, async (world) => {
      await using plane = await startControlPlane({ joinTokens: true });
      await using user = await openUser(plane, world);
      const problems: string[] = [];
      const pages = await helpPages();
      assert(pages.size > 40);
      for (const [page, examples] of pages) {
        await user.startOver(page);
        for (const version of VERSIONS) {
          await user.build(version);
          for (const example of examples) {
            const { code, said } = await user.type(example, version);
            const isExpected = REFUSALS.some(([pattern, says, when]) =>
              pattern.test(example) && says.test(said) && (when === "always" || version !== VERSIONS[0])
            );
            if (code !== EXIT.ok && !isExpected) {
              problems.push(`${example} (${page}, ${version}) exits with ${code}: ${said}`);
            }
          }
        }
        const releases = (await user.store.list("AgentRelease")).map(({ metadata }) => metadata.name);
        if (releases.length > 1) problems.push(`${page}: the releases ${releases} compete for the same devices`);
      }
      assertEquals(problems, []);
    }),
);

/** A person in a folder of their own, with a fleet that has whatever the examples name, but no operator. */
async function openUser(plane: ControlPlane, { authority, caFile, directory, registry }: RegistryWorld) {
  await using stack = new AsyncDisposableStack();
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  stack.use(await readyCallout(plane));
  const host = stack.use(startArtifactHost({ certificate: await authority.issue() }));
  const images = stack.use(await RealRegistry.start(`${directory}/images`));
  const imageFlags = await registryFlags(images, directory);
  for (const [index, layer] of (await evolvingLayers("app", 3, 20_000, 100)).entries()) {
    await images.push(`shop/api:${41 + index}`, [layer]);
  }
  stack.adopt(Deno.cwd(), Deno.chdir);
  const answers = [
    [logsSubject("device-1"), { schema: 1, lines: [], cursorUs: 0, nowUs: 0 }],
    [restartSubject("device-1"), { schema: 1, restarted: ["nginx"], waiting: [] }],
    [usageSubject("device-1"), { schema: 1, at: "2026-06-01T00:00:00.000Z", containers: [] }],
  ] as const;
  for (const [subject, answer] of answers) {
    bus.core.connection.subscribe(subject, { callback: (_, message) => void message.respond(bytesOf(answer)) });
  }
  const variables: Record<string, string> = {
    FLEETCTL_CONFIG: `${plane.dir}/admins/admin/fleetctl.json`,
    FLEETCTL_REGISTRY_CA_FILE: caFile,
  };
  const environment = (name: string) => variables[name];
  const schedule = { schedule: { daily: { at: "03:00" } }, template: runSpec() };
  let [repository, tokenId, isInspecting] = ["", "", false];

  async function run(words: readonly string[], input = "a value") {
    const terminal = Object.assign(new MemoryTerminal(), { answer: true });
    const code = await runFleetctl(words, {
      terminal,
      version: "1.2.3",
      listInputs,
      readInput: (file, max) => file === "-" ? Promise.resolve(new TextEncoder().encode(input)) : readInput(file, max),
      resolveConnection: (flags) => resolveConnection(flags, environment),
      openFleet,
      environment,
      signal: new AbortController().signal,
    });
    return { code: code as number, out: terminal.stdout, said: terminal.stdout + terminal.stderr };
  }

  /** Every address and folder becomes one of this test's own. */
  function localized(example: string, version: string): string {
    const line = example.replaceAll("1.5.0", version).replaceAll("1-5", version.slice(0, 3).replace(".", "-"))
      .replace(/\$\(date \+%F\)|2027-01-31/, version).replace("3fa85f64", tokenId).replaceAll(/\bNAME\b/g, "device-1")
      .replace(
        "GROUP",
        "edge",
      )
      .replace("push-deltas registry.example", `push-deltas ${imageFlags} ${images.host}`)
      .replace("registry.example/fleet", `${registry.host}/${repository}`)
      .replace(/https:\/\/(?:artifacts\.example|id\.example\.com)/, host.origin)
      .replace(/tls:\/\/\S+/, plane.url).replace("nats.example.com", "127.0.0.1")
      // This fleet has a single server.
      .replace("nats heartbeats disk", "nats heartbeats memory")
      .replace("nats check --dir fleet", "nats check");
    const usesControlFolder = /^fleetctl (?:token create|nats check|device (?:enroll|revoke|replace .* --keep-name))/
      .test(line);
    return usesControlFolder ? `${line} --dir ${plane.dir}` : line;
  }

  async function write(path: string, content: Uint8Array | string | object): Promise<void> {
    await Deno.mkdir(dirname(path), { recursive: true });
    if (typeof content === "string") await Deno.writeTextFile(path, content);
    else await Deno.writeFile(path, content instanceof Uint8Array ? content : bytesOf(content));
  }

  const owned = stack.move();
  return {
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
    store,

    async startOver(page: string) {
      Deno.chdir(await Deno.makeTempDir({ dir: directory }));
      repository = sha256Hex(page).slice(0, 8);
      isInspecting = page.startsWith("artifact inspect");
      for (const name of [BUCKETS.resources, BUCKETS.logins, BUCKETS.accessRules]) {
        const bucket = await bus.bucket(name);
        for (const { key } of (await snapshotMap(bucket, ">")).values()) {
          if (key !== CALLOUT_HEARTBEAT_KEY) await bucket.delete(key);
        }
      }
      const capabilities = ["https", "oci", "AptFullUpgradeV1", "RebootV1"];
      for (
        const name of [
          "device-1",
          "device-2",
          "till-7",
          "till-8",
          ...page.startsWith("device replace") ? ["pump-7"] : [],
        ]
      ) {
        const spec = { groups: ["edge", "production"] };
        const created = await store.create("Device", { name, labels: { site: "lab", uplink: "cellular" }, spec });
        assert(created.ok);
        await store.replaceStatus(
          "Device",
          name,
          sampleDeviceStatus({ capabilities }),
          created.resource.metadata.resourceVersion,
        );
      }
      const features = { logs: true, hostLogs: true, restart: true, recreate: true, usage: true };
      await (await bus.bucket(BUCKETS.deviceInfo)).put(
        "device-1",
        bytesOf({ ...INFO, deviceId: "device-1", ...features }),
      );
      const window = { start: "02:00", end: "04:00" };
      await store.create("FleetDeployment", {
        name: "web",
        labels: {},
        spec: deployment({ name: "web", window }).spec,
      });
      await store.create("AgentRelease", { name: "agent", labels: {}, spec: release({ name: "agent" }).spec });
      await store.create("TaskSchedule", { name: "saturday", labels: {}, spec: schedule });
      if (!/^task (?:run )?--help/.test(page)) {
        await store.create("TaskRun", { name: "upgrade-lab", labels: {}, spec: runSpec() });
      }
      const logins = await bus.bucket(BUCKETS.logins);
      await run(`token create --group edge --expires 1d --dir ${plane.dir} --out old.json`.split(" "));
      tokenId = (await TOKENS.list(logins))[0]?.name ?? "";
      const joined = { fleetId: "0".repeat(32), tokenId, since: new Date().toISOString() };
      if (page.startsWith("device replace")) {
        await KEYS.write(logins, "UOLD", { ...joined, deviceId: "pump-7", state: "admitted" });
      }
      const state = page.includes("revoke") ? "admitted" : "waiting";
      await KEYS.write(logins, "UNEW", { ...joined, deviceId: "edge-7k2m9x4qa1bc", state });
      for (const owner of page.startsWith("secret") ? ["--device device-1", "--group edge"] : []) {
        for (const value of ["first", "second"]) await run(`secret set db-password ${owner}`.split(" "), value);
      }
      if (/^access (set|rotate|revoke|delete|confirm)/.test(page)) {
        for (const holder of ["ana@example.com --person", "stock-report"]) {
          await run(`access add ${holder} --role reader -l site=lab`.split(" "));
        }
      }
      if (page.startsWith("import")) await write("fleet.json", (await run(["export"])).out);
    },

    /** Writes the files that the examples name, as they are for this version. */
    async build(version: string) {
      const script = new TextEncoder().encode(`#!/bin/sh\n# ${version}\n`);
      const [path, sha256] = ["bin/script/fleet-agent", sha256Hex(script)];
      const manifest = (kind: ResourceKind, name: string, spec: object) => ({
        apiVersion: API_VERSION,
        kind,
        metadata: { name },
        spec,
      });
      const device = manifest("Device", "device-1", { groups: ["edge"] });
      const files = {
        [path]: script,
        [`dist/release/${path}`]: script,
        "dist/release/release.json": {
          schema: 1,
          version,
          artifacts: [{ program: "fleet-agent", form: "script", architectures: ["x86_64"], path, sha256 }],
        },
        "fleet-agent": programBytes(100, "x86_64"),
        "bin/x86_64/fleet-agent": programBytes(100, "x86_64"),
        "bin/aarch64/fleet-agent": programBytes(100, "aarch64"),
        "release.yaml": manifest("AgentRelease", "agent", release({ name: "agent", version }).spec),
        "shop.yaml": manifest("FleetDeployment", "shop", deployment({ name: "shop" }).spec),
        "saturday.yaml": manifest("TaskSchedule", "saturday", schedule),
        "device-1.yaml": device,
        "devices.yaml": device,
        "fleet/devices.yaml": device,
        "compose.yaml": `services:\n  web: {image: "shop:${version}", environment: [DB_PASSWORD=x]}\n`,
        "device-1.key": version,
        "new-ca.pem": authority.caCert,
      };
      for (const [name, content] of Object.entries(files)) await write(name, content);
      if (isInspecting) await run(localized(PUSH, version).split(" "));
      for (const url of [`/${version}/${path}`, `/fleet-agent-${version}`]) {
        host.answer(url, { kind: "file", bytes: script });
      }
    },

    /** A shell that is just good enough: other programs in a pipeline pass their input on. */
    async type(example: string, version: string) {
      const [pipeline = "", target] = localized(example, version).split(" || ")[0]?.split(" > ") ?? [];
      let result = { code: 0, out: "a value", said: "" };
      for (const stage of pipeline.split(" | ")) {
        const [, xargs, line] = /^(xargs )?fleetctl (.*)/.exec(stage) ?? [];
        if (line === undefined || result.code !== EXIT.ok) continue;
        const names = result.out.split("\n").filter(Boolean);
        if (NOT_RUN.test(line)) {
          const { kind, text } = await parseLine(splitCommand(line).join(" "));
          return { code: kind === "usage" ? EXIT.usage : EXIT.ok, said: text };
        }
        if (!xargs) result = await run(splitCommand(line), result.out);
        else if (names.length > 0) result = await run([...splitCommand(line), ...names]);
      }
      if (target !== undefined) await write(target, result.out);
      return result;
    },
  };
}
