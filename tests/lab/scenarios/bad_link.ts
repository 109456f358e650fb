/**
 * A device whose every connection crosses one slow link that keeps breaking: NATS, the artifact host, the registry and
 * the mirror. Its limits and pauses are the product's own, apart from the few in the options.
 *
 * The relay loses no single packets.
 *
 * @module
 */
import { assertEquals, assertGreaterOrEqual, assertLess } from "@std/assert";
import { randomBytes } from "node:crypto";
import { SERVICE_START_TIMEOUT_MS } from "../../../contracts/core/limits.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { noiseLayer, RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { type Relay, type SlowLink, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, runEnd, withOperator } from "../lab_operator.ts";
import { appLayer, askPodman } from "../lab_podman.ts";
import { assertSound, type NoteFigure, type Scenario } from "../scenario.ts";
import { AptLab, FAST_APT } from "../system_upgrade_lab.ts";

const KIB = 1_024;
/** 256 kbit/s. The window lets one download fill the link, and delays the others' packets by half a second. */
const LINK = { bytesPerMs: 32, roundTripMs: 600, windowBytes: 24 * KIB };
/** The link is reset whenever it has carried so much, or has lasted so long. */
const RESET_BYTES = 96 * KIB;
const RESET_MS = 40_000;
/** Each download also meets one silent outage, when half of it has arrived. */
const OUTAGE_MS = 10_000;
const LAYER_BYTES = 400 * KIB;
const PACKAGE_BYTES = 400 * KIB;
/** Random, so that the index has about as many after compression. */
const INDEX_BYTES = 200 * KIB;
/** A break costs a handshake, and the part of a TLS record that had arrived. Starting over once would cost more. */
const RECEIVED_PER_SIZE_MAX = 1.3;
const STEP_TIMEOUT_MS = 300_000;
const APP = { name: "lab-app", version: "1.0" } as const;

/** Breaks a link again and again, and checks what that costs a download. */
class Breaks implements Disposable {
  readonly #link: SlowLink;
  readonly #note: NoteFigure;
  readonly #timer = setInterval(() => this.#look(), 20);
  #download: { readonly relay: Relay; outageAtBytes: number; breaks: number } | undefined;
  #last = { atMs: performance.now(), atBytes: 0 };
  #outage: Disposable | undefined;

  constructor(link: SlowLink, note: NoteFigure) {
    this.#link = link;
    this.#note = note;
  }

  /** Runs a step that downloads so many bytes through the relay. */
  async during(name: string, relay: Relay, sizeBytes: number, step: () => Promise<void>): Promise<void> {
    const [startMs, startBytes] = [performance.now(), relay.receivedBytes];
    const download = this.#download = { relay, outageAtBytes: startBytes + sizeBytes / 2, breaks: 0 };
    this.#last.atBytes = startBytes;
    await step();
    const ratio = (relay.receivedBytes - startBytes) / sizeBytes;
    this.#note(`${name}Seconds`, Math.round((performance.now() - startMs) / 1_000));
    this.#note(`${name}Breaks`, download.breaks);
    this.#note(`${name}ReceivedPercent`, Math.round(100 * ratio));
    assertGreaterOrEqual(download.breaks, 4, `breaks of the ${name}`);
    assertGreaterOrEqual(ratio, 1, `the ${name} has gone around the link`);
    assertLess(ratio, RECEIVED_PER_SIZE_MAX, `bytes received for each of the ${name}`);
  }

  #look(): void {
    const download = this.#download;
    const now = { atMs: performance.now(), atBytes: download?.relay.receivedBytes ?? 0 };
    const lastedMs = now.atMs - this.#last.atMs;
    if (this.#outage !== undefined) {
      if (lastedMs < OUTAGE_MS) return;
      this.#outage[Symbol.dispose]();
      this.#outage = undefined;
    } else if (download !== undefined && now.atBytes >= download.outageAtBytes) {
      this.#outage = this.#link.fallSilent();
      download.outageAtBytes = Infinity;
      download.breaks++;
    } else if (download !== undefined && now.atBytes - this.#last.atBytes >= RESET_BYTES) {
      this.#link.reset();
      download.breaks++;
    } else if (lastedMs >= RESET_MS) {
      this.#link.reset();
    } else {
      return;
    }
    this.#last = now;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

interface Site {
  readonly lab: LabFleet;
  readonly link: SlowLink;
  readonly breaks: Breaks;
  readonly fleetctl: Fleetctl;
}

async function apply({ fleetctl, lab }: Site, kind: string, name: string, spec: object): Promise<void> {
  const placement = { allowedGroups: [GROUP], targetSelector: {}, soakSeconds: 0 };
  const document = { apiVersion: API_VERSION, kind, metadata: { name }, spec: { ...placement, ...spec } };
  await Deno.writeTextFile(`${lab.fleet.directory}/${name}.yaml`, JSON.stringify(document));
  await fleetctl("apply", "--yes", "-f", `${name}.yaml`);
}

async function releaseAgent(site: Site): Promise<void> {
  const { breaks, fleetctl, lab, link } = site;
  const { sha256, sizeBytes, url: direct } = await lab.publish({ version: "2.0.0" });
  const relay = await link.relay(lab.fleet.host.port);
  const url = new URL(
    lab.fleet.host.answer("/agent", { kind: "file", bytes: await lab.download(direct), etag: '"1"' }),
  );
  url.port = `${relay.port}`;
  await breaks.during("release", relay, sizeBytes, async () => {
    const artifacts = [{ arch: lab.arch, form: "script", url: url.href, sha256, maxBytes: sizeBytes }];
    await apply(site, "AgentRelease", "agent", { version: "2.0.0", artifacts });
    const hasEnded = ({ phase }: { phase: string }) => ["complete", "failed", "rollback-failed"].includes(phase);
    const { error, phase } = await lab.fleet.waitForStatus(DEVICE_ID, "an end", hasEnded, STEP_TIMEOUT_MS, 500);
    assertEquals(phase, "complete", error);
  });
  await fleetctl("wait", "release", "agent", "--for", "condition=Ready");
}

/** Runs the deployment with an image of the registry, which the device reaches at `host`. */
async function deploy(site: Site, registry: RealRegistry, host: string, generation: number): Promise<void> {
  const { fleetctl, lab: { device, fleet } } = site;
  await device.sh(`mkdir -p /etc/containers/certs.d/${host}`);
  await device.write(`/etc/containers/certs.d/${host}/ca.crt`, registry.caCert);
  await Deno.writeTextFile(`${fleet.directory}/registry-password`, registry.password, { mode: 0o600 });
  const login = ["--registry", host, "--username", registry.user, "--from-file", "registry-password"];
  await fleetctl("secret", "set", ...login, "--group", GROUP, "--yes");
  const command = ["/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 1; done"];
  const containers = [{ name: "app", image: `${host}/app:${generation}`, command, stopTimeoutSeconds: 2 }];
  await apply(site, "FleetDeployment", "web", { podmanV0: { containers } });
  await untilReported(fleet.bus, [`web ${generation} ready`], DEVICE_ID, STEP_TIMEOUT_MS);
  await fleetctl("wait", "deployment", "web", "--for", "condition=Ready");
}

/** The first version is too large for the scenario's time, so it goes around the link. The second adds a layer to it. */
async function deployImage(site: Site): Promise<void> {
  const { breaks, lab: { device, fleet, kind }, link } = site;
  await using registry = await RealRegistry.start(fleet.directory, kind.hostAddress);
  const base = await appLayer(device, "base");
  await registry.push("app:1", [base]);
  await deploy(site, registry, registry.host, 1);
  const { layerBytes } = await registry.push("app:2", [base, await noiseLayer(fleet.directory, LAYER_BYTES)]);
  const relay = await link.relay(registry.link.port);
  const host = `${kind.hostAddress}:${relay.port}`;
  await breaks.during("image", relay, layerBytes[1] ?? 0, () => deploy(site, registry, host, 2));
}

async function upgradeSystem({ breaks, fleetctl, lab, link }: Site, apt: AptLab): Promise<void> {
  const { repository } = apt;
  const relay = await link.relay(repository.port);
  await lab.device.write(
    "/etc/apt/sources.list",
    repository.sourcesLine.replace(`:${repository.port}`, `:${relay.port}`),
  );
  // The lab's containers have no control groups, so one of them can hold up a reboot for 90 seconds.
  await lab.device.sh("mkdir -p /etc/systemd/system/user@.service.d");
  await lab.device.write("/etc/systemd/system/user@.service.d/lab.conf", "[Service]\nTimeoutStopSec=5s\n");
  await lab.device.sh("systemctl daemon-reload");
  await repository.add(
    { ...APP, version: "2.0", payloadBytes: PACKAGE_BYTES },
    { name: "lab-other", version: "1.0", remark: randomBytes(INDEX_BYTES).toString("base64") },
  );
  await breaks.during("packages", relay, INDEX_BYTES + PACKAGE_BYTES, async () => {
    await fleetctl("task", "run", "patch", "--group", GROUP, "--yes");
    const isDown = async () => {
      const { error, phase } = (await lab.state())?.systemUpgrade ?? {};
      assertEquals(phase === "failed", false, error);
      return !lab.device.isOn;
    };
    await waitUntil("the device to go down", isDown, STEP_TIMEOUT_MS, 500);
    await lab.device.boot();
    assertEquals(await runEnd(lab, fleetctl, "patch"), "Complete AllSucceeded 1/1, 0 failed, no error");
  });
  assertEquals(await apt.version(APP.name), "2.0");
}

export const BAD_LINK: Scenario = {
  name: "bad-link",
  title: "a release, a new image and a system upgrade each arrive once over a slow link that keeps breaking",
  tools: [...REPOSITORY_TOOLS, "docker-registry"],
  options: {
    setupOptions: "--podman",
    startTimeoutSec: SERVICE_START_TIMEOUT_MS / 1_000,
    agentBounds: { heartbeatIntervalMs: 5_000, containerProvenMs: 2_000 },
    // Each try of apt runs out of time after six seconds, as one of a large upgrade does after hours.
    updaterBounds: { ...FAST_APT, aptRefreshTimeoutMs: 6_000, aptDownloadTimeoutMs: 6_000 - FAST_APT.aptLockTimeoutMs },
  },
  async run(lab, note) {
    await using apt = await AptLab.start(lab, APP);
    const { port } = lab.fleet.server;
    await using link = await startSlowLink(port, LINK);
    const installed = await lab.installAgain(
      `${lab.configuration.replace(`:${port} `, `:${link.port} `)} --podman --reset-config`,
    );
    assertEquals(installed.code, 0, installed.stdout + installed.stderr);
    await waitUntil("the agent to use the link", () => link.connections > 0);
    using breaks = new Breaks(link, note);
    await withOperator(lab, async (fleetctl) => {
      const site = { lab, link, breaks, fleetctl };
      await releaseAgent(site);
      await deployImage(site);
      assertEquals(await lab.device.property(AGENT, "NRestarts"), "0", "restarts of the agent");
      await upgradeSystem(site, apt);
      await assertSound(lab, "2.0.0");
      const isRunning = async () => JSON.parse(await askPodman(lab.device, "GET /libpod/containers/json")).length === 1;
      await waitUntil("the container after the reboot", isRunning, 60_000, 500);
    });
    note("natsConnections", link.connections);
    note("natsReceivedKiB", Math.round(link.receivedBytes / KIB));
  },
};
