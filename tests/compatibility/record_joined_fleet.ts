/**
 * Records a fleet with join tokens, secrets and a move in the middle of its rollouts, into `joined/` of a release's
 * fixtures. `fixtures/README.md` describes what it leaves.
 *
 * @module
 */
import { globSync } from "node:fs";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import { CANARY_LABEL, CANARY_VALUE } from "../../contracts/tasks/task_run.ts";
import { reportedDeployments } from "../../testing/agent/reported_deployments.ts";
import type { EarlierRelease } from "../../testing/builds/earlier_release.ts";
import type { Child } from "../../testing/child_process.ts";
import { asAdmin } from "../../testing/fleetctl/run_command.ts";
import { FAST_OPERATOR } from "../../testing/operator/fleet_operator.ts";
import { runProgram } from "../../testing/run_program.ts";
import {
  FLEET_SIZE,
  IMAGES,
  JoinedFleet,
  portPattern,
  RECORDED,
  type RecordedFiles,
  type RecordedMachine,
} from "./joined_fleet.ts";
import { type Manifest, resource, until } from "./mixed_fleet.ts";
import { type Modules, Recording } from "./recording.ts";

const SHOPS = Array.from({ length: 11 }, (_, index) => `shop-${index + 1}`);
const KIOSKS = Array.from({ length: 5 }, (_, index) => `kiosk-${index + 1}`);
/** These are on hold while the changes begin, so that others take the places in the first wave. */
const LATE = ["till-2", "shop-10", "shop-11", "kiosk-5"];
/** The scripted devices that succeed with a change. The others are still at it, or fail with one that is to be held. */
const QUICK = ["shop-1", "shop-2", "shop-3", "kiosk-1"];
/** Long enough to stop the operator within it. It has passed by the time that a test runs. */
const SOAK_SECONDS = 20;

function deployment(name: string, groups: string[], container: Manifest, soakSeconds = 0): Manifest {
  const containers = [{ name: "app", image: IMAGES.local, ...container }];
  return resource("FleetDeployment", name, {
    allowedGroups: groups,
    targetSelector: {},
    soakSeconds,
    podmanV0: { containers },
  });
}

/** Scripted devices download nothing. */
function agentRelease(name: string, group: string, version: string): Manifest {
  const url = `https://releases.example/${version}/fleet-agent`;
  const artifacts = [{ arch: "x86_64", form: "script", url, sha256: "a".repeat(64), maxBytes: 500_000 }];
  return resource("AgentRelease", name, {
    version,
    artifacts,
    allowedGroups: [group],
    targetSelector: {},
    soakSeconds: 0,
  });
}

function filesOf(folder: string): RecordedFiles {
  const paths = globSync("**", { cwd: folder }).filter((path) => Deno.statSync(`${folder}/${path}`).isFile);
  return Object.fromEntries(paths.sort().map((path) => [path, Deno.readTextFileSync(`${folder}/${path}`)]));
}

function jsonText(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

class Recorder {
  readonly #fleet: JoinedFleet;
  readonly #release: EarlierRelease;
  readonly #recording: Recording;
  readonly #agents = new Map<string, Child>();
  #isChanging = false;

  constructor(fleet: JoinedFleet, release: EarlierRelease, recording: Recording) {
    this.#fleet = fleet;
    this.#release = release;
    this.#recording = recording;
  }

  /** The server has had the name `localhost`, which the first devices know it by. */
  async makeControlPlane(): Promise<void> {
    const { base, dir, port } = this.#fleet;
    const place = `--listen 127.0.0.1 --port ${port} --data-dir ${base}/data`;
    await this.#run(`nats init --dir ${dir} --host localhost ${place} --fleet-size ${FLEET_SIZE} --join-tokens`);
    const operatorFile = `${dir}/operator/operator.json`;
    const settings = JSON.parse(await Deno.readTextFile(operatorFile));
    await Deno.writeTextFile(operatorFile, jsonText({ ...settings, bounds: FAST_OPERATOR }));
    await this.#run(`nats init --dir ${dir} --host 127.0.0.1`);
    await this.#recording.write("control-plane.json", jsonText(filesOf(dir)));
  }

  async joinDevices(): Promise<void> {
    const { base, port } = this.#fleet;
    const earlierName = `--device-server tls://localhost:${port}`;
    const tills = await this.#token(`--group shops --label site=harbour --uses 2 --require-approval ${earlierName}`);
    await this.#admin(`device approve ${await this.#waitsAs("till-1", tills)} --as till-1 --label canary=true`);
    await this.#admin(`device approve ${await this.#waitsAs("till-2", tills)} --as till-2`);
    const office = "--group office --label site=town";
    const withdrawn = await this.#token(`${office} --uses 2 --require-approval`);
    await this.#admin(`device approve ${await this.#waitsAs("stolen", withdrawn)} --as stolen`);
    for (const id of ["till-1", "till-2", "stolen"]) await until(`${id} to be ready`, () => this.#infoOf(id));
    await this.#agents.get("stolen")?.stop();
    await this.#admin(`device revoke stolen --dir ${this.#fleet.dir} --reason stolen --yes`);
    await this.#admin(`token revoke ${JSON.parse(withdrawn).token.split(".")[0]}`);
    await this.#recording.write("revoked-join.json", withdrawn);
    await this.#recording.write("join.json", await this.#token(`${office} --uses 5`));

    await this.#run(`nats init --dir ${base}/next --host 127.0.0.1`);
    await this.#admin(`nats move --to tls://127.0.0.1:${port} --trust ${base}/next/ca.pem`);
    // An agent looks for a move at its start, and after that only twice an hour.
    for (const id of ["till-1", "till-2"]) {
      await this.#agents.get(id)?.stop();
      this.#startAgent(id);
      await until(`${id} to move`, () => Object.keys(filesOf(this.#fleet.rootOf(id))).join().includes("servers.json"));
    }
    await this.#waitsAs("applicant", await this.#token(`${office} --require-approval`));
  }

  /** @returns the devices' runs, which end with the signal */
  async startScriptedDevices(modules: Modules, signal: AbortSignal): Promise<Promise<void>[]> {
    const { bus } = this.#fleet;
    const { workloads } = await until("the info of till-1", () => this.#infoOf("till-1"));
    await this.#apply(
      ...SHOPS.map((id) => resource("Device", id, { groups: ["shops", "scripted-shops"] }, { site: "hills" })),
      ...KIOSKS.map((id) =>
        resource("Device", id, { groups: ["kiosks"] }, id === "kiosk-1" ? { [CANARY_LABEL]: CANARY_VALUE } : {})
      ),
    );
    return [...SHOPS, ...KIOSKS].flatMap((id) => {
      const isQuick = QUICK.includes(id);
      const isKiosk = KIOSKS.includes(id);
      const device = new modules.ScriptedDevice(bus, id, {
        workloads,
        heartbeatMs: FAST_OPERATOR.heartbeatIntervalMs,
        outcome: () => isQuick ? "complete" : "failed",
        prepared: isQuick || isKiosk ? Promise.resolve() : new Promise(() => {}),
      });
      const deployments = new modules.ScriptedWorkloads(bus, id, {
        outcome: () => isQuick || !this.#isChanging ? "ready" : "pending",
      });
      return [device.run(signal), deployments.run(signal)];
    });
  }

  async placeDeployments(): Promise<void> {
    await this.#setSecret("api-key --group shops", "key of the shops");
    await this.#setSecret("api-key --group office", "key of the office");
    await this.#setSecret("api-key --device till-2", "key of till-2");
    await this.#setSecret("--registry registry.example --username robot --group office", "password of the robot");
    await this.#setSecret("--registry registry.example --username robot --group shops", "password of the robot");
    await this.#setSecret("unused --group shops", "deleted");
    await this.#admin("secret delete unused --group shops --yes");
    for (const name of ["db", "db-held"]) await this.#setSecret(`${name} --group shops`, `first of ${name}`);
    await this.#apply(
      deployment("steady", ["shops", "office"], {
        image: IMAGES.private,
        secrets: [{ name: "api-key" }],
        deviceEnv: { SITE: { from: "label", label: "site" } },
      }),
      ...["db", "db-held"].map((name) => deployment(name, ["shops"], { secrets: [{ name, env: "PASSWORD" }] })),
      ...["web", "web-held"].map((name) => deployment(name, ["shops"], { env: { EDITION: "1" } })),
      deployment("soaking", ["kiosks"], { env: { EDITION: "1" } }),
    );
    await this.#admin("wait deployments --all --for condition=Ready");
  }

  /** Returns when every rollout has come as far as its devices let it. */
  async beginChanges(): Promise<void> {
    const store = await this.#fleet.store();
    for (const id of LATE) await this.#admin(`device hold ${id} --reason stocktaking`);
    this.#isChanging = true;
    await this.#apply(
      ...["web", "web-held"].map((name) => deployment(name, ["shops"], { env: { EDITION: "2" } })),
      agentRelease("agent", "scripted-shops", "1.1.0"),
      agentRelease("agent-held", "kiosks", "1.2.0"),
    );
    for (const name of ["db", "db-held"]) await this.#setSecret(`${name} --group shops`, `second of ${name}`);
    const rolloutOf = async (name: string) =>
      (await store.get(name.startsWith("agent") ? "AgentRelease" : "FleetDeployment", name))?.status?.rollout;
    const untilWave = (name: string, started: number, succeeded: number) =>
      until(`the wave of ${name}`, async () => {
        const [wave] = (await rolloutOf(name))?.waves ?? [];
        return wave?.started === started && wave.succeeded === succeeded;
      });
    const untilHeld = (name: string) => until(`the hold of ${name}`, async () => (await rolloutOf(name))?.hold);
    for (const name of ["web", "web-held", "db", "db-held"]) await untilWave(name, 10, 4);
    const crash = { phase: "failed", reason: "ContainerRestarts", error: "app: restarted 3 times" } as const;
    for (const id of SHOPS) await this.#fleet.endPending(id, "db-held", crash);
    const exit = { phase: "failed", reason: "ContainerFailed", error: "app: exited with 1" } as const;
    for (const id of SHOPS) await this.#fleet.endPending(id, "web-held", exit);
    for (const name of ["agent-held", "db-held", "web-held"]) await untilHeld(name);
    for (const id of LATE) await this.#admin(`device unhold ${id}`);
    await untilWave("agent", 10, 3);
    await this.#apply(deployment("soaking", ["kiosks"], { env: { EDITION: "2" } }, SOAK_SECONDS));
    const rollouts = await this.#fleet.bus.bucket(BUCKETS.releaseRollout);
    await until("the soak", async () => {
      const record = JSON.parse(new TextDecoder().decode((await rollouts.get("_deployment.soaking"))?.value));
      return record.members[0]?.soak;
    });
    const reports = await reportedDeployments(this.#fleet.bus, "till-1");
    if (reports.some(({ phase }) => phase !== "ready")) throw new Error("Cannot record: till-1 is not at rest");
  }

  async recordMachines(): Promise<void> {
    for (const [name, agent] of this.#agents) {
      await agent.stop();
      const engine = this.#fleet.engineOf(name);
      const machine: RecordedMachine = {
        files: filesOf(this.#fleet.rootOf(name)),
        secrets: [...engine.secrets],
        containers: engine.all.map((container) => ({ container, spec: engine.specOf(container.id) })),
      };
      await this.#recording.write(`${name}.json`, jsonText(machine));
    }
  }

  #run(line: string): Promise<string> {
    return runProgram(this.#release.programs.fleetctl.path, line.split(" "));
  }

  #admin(line: string): Promise<string> {
    return this.#run(`${asAdmin(this.#fleet)} ${line}`);
  }

  #token(options: string): Promise<string> {
    return this.#admin(`token create --dir ${this.#fleet.dir} --out - ${options}`);
  }

  async #apply(...documents: Manifest[]): Promise<void> {
    const file = `${this.#fleet.base}/manifest.yaml`;
    await Deno.writeTextFile(file, documents.map((document) => JSON.stringify(document)).join("\n---\n"));
    await this.#admin(`apply --yes -f ${file}`);
  }

  async #setSecret(which: string, value: string): Promise<void> {
    const file = `${this.#fleet.base}/value`;
    await Deno.writeTextFile(file, value, { mode: 0o600 });
    await this.#admin(`secret set ${which} --from-file ${file} --yes`);
  }

  #startAgent(machine: string): Child {
    const agent = this.#fleet.startAgent(machine, this.#release.programs["fleet-agent"].path);
    this.#agents.set(machine, agent);
    return agent;
  }

  /** Installs and starts a machine whose token needs approval. @returns the id under which it waits */
  async #waitsAs(machine: string, joinText: string): Promise<string> {
    await this.#fleet.install(machine, joinText);
    const [, id = ""] = await this.#startAgent(machine).printed(/fleetctl device approve ([\w-]+)/);
    return id;
  }

  /** Null until the device is ready. */
  async #infoOf(id: string): Promise<DeviceInfo | null> {
    const entry = await (await this.#fleet.bus.bucket(BUCKETS.deviceInfo)).get(id);
    const info: DeviceInfo | null = entry && JSON.parse(new TextDecoder().decode(entry.value));
    return info?.step === "ready" ? info : null;
  }
}

export async function recordJoinedFleet(release: EarlierRelease, modules: Modules): Promise<void> {
  await using fleet = await JoinedFleet.create();
  const recording = new Recording(`${release.name}/joined`, (text) =>
    text
      .replaceAll(fleet.base, RECORDED.base)
      .replaceAll(portPattern(fleet.port), `${RECORDED.port}`));
  const recorder = new Recorder(fleet, release, recording);
  await recorder.makeControlPlane();
  await fleet.startServer();
  const stopControlPlane = await fleet.startControlPlane(release.programs["fleet-operator"].path);
  await until("the buckets", () => fleet.bus.bucket(BUCKETS.settings).catch(() => null));
  await recorder.joinDevices();
  const ending = new AbortController();
  const running = await recorder.startScriptedDevices(modules, ending.signal);
  try {
    await recorder.placeDeployments();
    await recorder.beginChanges();
    await stopControlPlane();
    await recording.writeBuckets(fleet.bus);
    await recorder.recordMachines();
  } finally {
    ending.abort();
    await Promise.all(running);
  }
  await recording.writeBackupAndExport(release);
}
