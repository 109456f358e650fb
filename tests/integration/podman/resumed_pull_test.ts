/** Pulls over a link that breaks, with a real Podman and a real registry. */
import { assert, assertEquals, assertLess, assertRejects, assertStringIncludes } from "@std/assert";
import { LostDownloadError, RegistryLimitError } from "../../../agent/podman/engine_error.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { PODMAN_METADATA_IDLE_MAX_MS } from "../../../agent/podman/pull/podman_pull.ts";
import type { PullOptions, PullProgress } from "../../../agent/podman/port.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { SkippingClock } from "../../../testing/fakes/skipping_clock.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { forwardingProxy } from "../../../testing/servers/https/forwarding_proxy.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { noiseLayer, type PushedImage, RealRegistry } from "../../../testing/servers/podman/real_registry.ts";

const MIB = 1_024 * 1_024;
/** What handshakes, manifests and broken TLS records may add to the layers. */
const OVERHEAD_BYTES = MIB / 2;
const missing = findServer("docker-registry") === null ? "no docker-registry here" : await podmanMissing();

class World {
  constructor(readonly podman: PodmanService, readonly registry: RealRegistry) {}

  /** Each call has a new engine, as after a restart of the agent. */
  get engine(): PodmanEngine {
    return new PodmanEngine(this.podman.socket, { downloads: this.podman.downloads });
  }

  pull(image: string, options: PullOptions = {}): Promise<string> {
    return this.engine.imageStore.pull(image, AbortSignal.timeout(60_000), options);
  }

  noise(mib: number): Promise<Uint8Array> {
    return noiseLayer(this.podman.directory, mib * MIB);
  }

  /** Pulls until an outage begins after so many MiB, and ends the outage. */
  async pullPartly({ reference }: PushedImage, mib: number, options?: PullOptions): Promise<void> {
    this.registry.cutEvery(MIB, mib * MIB);
    const error = await assertRejects(() => this.pull(reference, options), FleetError);
    assertEquals([error.code, error instanceof LostDownloadError], ["E_ENGINE_PULL", false]);
    this.registry.endOutage();
  }

  downloads(): string[] {
    const { folder } = this.podman.downloads;
    return Array.from(Deno.readDirSync(folder), ({ name }) => `${folder}/${name}`);
  }

  /** The largest file of the downloads. */
  partialLayer(): string {
    return this.downloads().sort((a, b) => Deno.statSync(b).size - Deno.statSync(a).size)[0] ?? "";
  }

  async images(): Promise<string[]> {
    const { stdout } = await this.podman.podman("images", "--all", "--format={{.Repository}}:{{.Tag}}");
    return stdout.trim().split("\n").filter((name) => name !== this.podman.image);
  }

  setPolicy(policy: object): Promise<void> {
    return this.podman.writeUserFile("policy.json", JSON.stringify(policy));
  }

  /** Signs an image with a new key, and has Podman require that signature. */
  async requireSignature({ digest, reference }: PushedImage): Promise<void> {
    const { directory, home } = this.podman;
    const [, host = "", name] = /^([^/]+)\/([^:]+)/.exec(reference) ?? [];
    const identity = { "docker-reference": reference };
    const critical = { type: "atomic container signature", image: { "docker-manifest-digest": digest }, identity };
    const folder = `signatures/${name}@${digest.replace(":", "=")}`;
    await this.podman.writeUserFile(`${folder}/claim`, JSON.stringify({ critical, optional: {} }));
    const script = `export GNUPGHOME="$0/gpg"; mkdir -m 700 "$GNUPGHOME"; trap 'gpgconf --kill gpg-agent' EXIT; cd "$1"
      gpg --batch --passphrase '' --quick-generate-key signer ed25519
      gpg --export >"$0/signer.gpg"
      gpg --output signature-1 --sign claim`;
    await runProgram("sh", ["-ec", script, directory, `${home}/.config/containers/${folder}`]);
    const lookaside = `file://${home}/.config/containers/signatures`;
    await this.podman.writeUserFile("registries.d/signed.yaml", JSON.stringify({ docker: { [host]: { lookaside } } }));
    const signed = [{ type: "signedBy", keyType: "GPGKeys", keyPath: `${directory}/signer.gpg` }];
    await this.setPolicy({ default: ACCEPT, transports: { docker: { [host]: signed } } });
  }

  async setRegistries(text: string): Promise<void> {
    await Deno.writeTextFile(`${this.podman.directory}/registries.conf`, text);
    await this.podman.restart();
  }
}

const ACCEPT = [{ type: "insecureAcceptAnything" }];

/** Fails the agent's requests for the URLs that end so, but not Podman's. */
function failForAgent({ headers, url }: Request, end: string): Response | undefined {
  const isAgent = headers.get("user-agent") === "harmony-fleet-agent";
  return isAgent && url.endsWith(end) ? new Response(null, { status: 502 }) : undefined;
}

const STEPS: Readonly<Record<string, (world: World) => Promise<void>>> = {
  async "a pull resumes after cuts, an outage and a power failure, and skips the layers that Podman has"(world) {
    const { registry } = world;
    const base = await world.noise(1);
    const first = await registry.push("app:1", [base]);
    const second = await registry.push("app:2", [base, await world.noise(4)]);
    await world.pull(first.reference);
    await world.pullPartly(second, 2.5);
    // What a power failure can leave behind the last sync.
    await Deno.writeFile(world.partialLayer(), new Uint8Array(1_000), { append: true });
    const seen: PullProgress[] = [];
    const id = await world.pull(second.reference, { onProgress: (progress) => seen.push(progress) });
    const [, totalBytes = 0] = second.layerBytes;
    assertLess(registry.link.sentBytes, totalBytes + OVERHEAD_BYTES);
    assertLess(2 * MIB, seen[0]?.receivedBytes ?? 0);
    assertEquals(seen.at(-1), { receivedBytes: totalBytes, totalBytes });
    assertEquals(await world.engine.imageStore.imageId(second.reference), id);
    assertEquals([(await world.images()).sort(), world.downloads()], [[first.reference, second.reference], []]);
  },

  async "Podman knows an image by the same names and digests as after its own pull"(world) {
    const { podman, registry } = world;
    for (const [format, isByDigest] of [["oci", true], ["docker", false]] as const) {
      registry.link.plan = () => ({ kind: "none" });
      const pushed = await registry.push(`${format}:1`, [await world.noise(1)], { format, isIndexed: true });
      const image = isByDigest ? pushed.reference.replace(/:1$/, `@${pushed.digest}`) : pushed.reference;
      const fields = "--format={{.Id}} {{.Digest}} {{.RepoTags}} {{.RepoDigests}} {{.NamesHistory}} {{.ManifestType}}";
      const described = async () => (await podman.podman("image", "inspect", fields, image)).stdout;
      await podman.podman("pull", image);
      const expected = await described();
      assertStringIncludes(expected, pushed.digest);
      await podman.podman("rmi", image);
      registry.cutEvery(MIB / 2);
      await world.pull(image);
      assertEquals(await described(), expected);
    }
  },

  async "a signed image with zstd layers resumes from a registry that wants tokens"(world) {
    const { podman } = world;
    await using registry = await RealRegistry.start(`${podman.directory}/t`, "127.0.0.1", true);
    await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
    registry.tokens?.closed.add("signed");
    const image = await registry.push("signed:1", [await world.noise(1)], { isZstd: true });
    await world.requireSignature(image);
    registry.cutEvery(MIB / 2);
    const id = await world.pull(image.reference, { login: registry });
    assertEquals(await world.engine.imageStore.imageId(image.reference), id);
    assertLess(registry.link.sentBytes, MIB + OVERHEAD_BYTES);
  },

  async "Podman takes over if the registry answers the agent, but its layers do not reach it"(world) {
    const { registry } = world.podman;
    const layer = await world.noise(0);
    const image = registry.add("stored-elsewhere", layer);
    registry.intercept = (request) => failForAgent(request, sha256Hex(layer));
    assertEquals(await world.pull(image), await world.engine.imageStore.imageId(image));
  },

  async "Podman gets a try after an hour in which the agent has not reached the registry again"(world) {
    const { downloads, registry, socket } = world.podman;
    const clock = new SkippingClock();
    const engine = new PodmanEngine(socket, { downloads: { ...downloads, clock } });
    const image = registry.add("moved", await world.noise(0));
    const pull = (signal = AbortSignal.timeout(60_000)) => engine.imageStore.pull(image, signal);
    const begun = new AbortController();
    registry.intercept = () => void (world.downloads().some((path) => path.endsWith(".json")) && begun.abort());
    await assertRejects(() => pull(begun.signal));
    registry.intercept = (request) => failForAgent(request, "");
    await assertRejects(() => pull(), FleetError, "status 502");
    clock.skip(59 * 60_000);
    await assertRejects(() => pull(), FleetError, "status 502");
    clock.skip(60_000);
    assertEquals(await pull(), await engine.imageStore.imageId(image));
  },

  async "a registry that falls silent during Podman's final pull fails it, and the next one downloads no layer"(world) {
    const { downloads, registry, socket } = world.podman;
    const clock = new SkippingClock();
    const engine = new PodmanEngine(socket, { downloads: { ...downloads, clock } });
    const layer = await world.noise(0);
    const image = registry.add("silent", layer);
    const pull = () => engine.imageStore.pull(image, AbortSignal.timeout(60_000));
    const asked = Promise.withResolvers<void>();
    registry.intercept = ({ headers, url }) => {
      if (headers.get("user-agent") === "harmony-fleet-agent" || !url.includes("/manifests/")) return undefined;
      asked.resolve();
      return new Response(new ReadableStream());
    };
    const failing = assertRejects(pull, FleetError, "no answer from the registry");
    await asked.promise;
    // A line that Podman has already sent can still renew the limit.
    const skipping = setInterval(() => clock.skip(PODMAN_METADATA_IDLE_MAX_MS), 20);
    assertEquals(await failing.finally(() => clearInterval(skipping)) instanceof LostDownloadError, false);
    registry.intercept = () => undefined;
    assertEquals(await pull(), await engine.imageStore.imageId(image));
    assertEquals(registry.requests.filter((request) => request.endsWith(sha256Hex(layer))).length, 1);
  },

  async "a limit that only Podman's final pull meets is obeyed, and the next try costs one pull"(world) {
    const { downloads, registry, socket } = world.podman;
    const clock = new SkippingClock();
    const engine = new PodmanEngine(socket, { downloads: { ...downloads, clock } });
    const image = registry.add("limited", await world.noise(0));
    const pull = () => engine.imageStore.pull(image, AbortSignal.timeout(60_000));
    // The agent asks for deltas with HEAD, which a registry does not count as a pull.
    const reads = () => registry.requests.filter((request) => /^GET .*\/limited\/manifests\//.test(request)).length;
    registry.intercept = ({ headers, url }) => {
      if (!url.includes("/manifests/") || reads() === 1) return undefined;
      const errors = [{ code: "TOOMANYREQUESTS", message: "wait" }];
      // Podman would sleep between its own retries.
      const waitS = headers.get("user-agent") === "harmony-fleet-agent" ? "600" : "0";
      return Response.json({ errors }, { status: 429, headers: { "retry-after": waitS } });
    };
    await assertRejects(pull, RegistryLimitError, "asks to wait 600 s");
    registry.intercept = () => undefined;
    const before = reads();
    await assertRejects(pull, RegistryLimitError);
    clock.skip(600_000);
    assertEquals([await pull(), reads()], [await engine.imageStore.imageId(image), before + 1]);
  },

  async "layers come through the device's proxy"(world) {
    const { reference } = await world.registry.push("proxied:1", [await world.noise(1)]);
    await using proxy = forwardingProxy();
    using restore = new DisposableStack();
    for (const [name, value] of [["https_proxy", `http://127.0.0.1:${proxy.port}`], ["no_proxy", "none"]] as const) {
      restore.adopt(Deno.env.get(name), (old) => old === undefined ? Deno.env.delete(name) : Deno.env.set(name, old));
      Deno.env.set(name, value);
    }
    world.registry.cutEvery(MIB / 2);
    await world.pull(reference);
    assertStringIncludes(JSON.stringify(proxy.asked), world.registry.host);
  },

  async "bytes that the disk has changed never reach Podman"(world) {
    const image = await world.registry.push("flipped:1", [await world.noise(2)]);
    await world.pullPartly(image, 1);
    using file = await Deno.open(world.partialLayer(), { write: true });
    await file.write(new Uint8Array(16));
    await assertRejects(() => world.pull(image.reference), LostDownloadError, "does not have the digest");
    await world.pull(image.reference);
  },

  async "a superseded pull hands on the layers that it shares, and the rest is removed"(world) {
    const { registry } = world;
    const shared = await world.noise(2);
    const old = await registry.push("shop:1", [shared, await world.noise(2)]);
    const next = await registry.push("shop:2", [shared, await world.noise(1)]);
    await world.pullPartly(old, 3);
    registry.cutEvery(MIB);
    await world.pull(next.reference, { isWanted: () => false });
    assertLess(registry.link.sentBytes, MIB + OVERHEAD_BYTES);
    assertEquals(world.downloads(), []);
    await world.pullPartly(old, 1);
    await world.engine.imageStore.discardDownloads(() => true);
    assertLess(MIB / 2, Deno.statSync(world.partialLayer()).size);
    await world.engine.imageStore.discardDownloads(() => false);
    assertEquals(world.downloads(), []);
  },

  async "an image without its required signature gets no name, and is not downloaded twice"(world) {
    const { registry } = world;
    const { reference } = await registry.push("unsigned:1", [await world.noise(1)]);
    const signed = [{ type: "signedBy", keyType: "GPGKeys", keyData: btoa("no key") }];
    await world.setPolicy({ default: ACCEPT, transports: { docker: { [registry.host]: signed } } });
    registry.cutEvery(MIB / 2);
    for (const _ of [1, 2]) await assertRejects(() => world.pull(reference), FleetError, "Source image rejected");
    assertLess(registry.link.sentBytes, MIB + OVERHEAD_BYTES);
    assertEquals(await world.images(), ["<none>:<none>"]);
    await world.engine.imageStore.discardDownloads(() => false);
    assertEquals([await world.images(), world.downloads()], [[], []]);
  },

  async "no layer is downloaded of an image that the policy rejects"(world) {
    const { registry } = world;
    const { reference } = await registry.push("rejected:1", [await world.noise(1)]);
    await world.setPolicy({ default: ACCEPT, transports: { docker: { [registry.host]: [{ type: "reject" }] } } });
    registry.cutEvery(8 * MIB);
    await assertRejects(() => world.pull(reference), FleetError, "rejected by policy");
    assertLess(registry.link.sentBytes, OVERHEAD_BYTES);
  },

  async "Podman pulls by itself if its policy takes no layers from the agent, and a break then loses the download"(
    world,
  ) {
    const { registry } = world;
    const { reference } = await registry.push("strict:1", [await world.noise(2)]);
    await world.setPolicy({ default: [{ type: "reject" }], transports: { docker: { [registry.host]: ACCEPT } } });
    registry.cutEvery(MIB, MIB);
    await assertRejects(() => world.pull(reference), LostDownloadError);
    registry.cutEvery(8 * MIB);
    assertEquals(await world.pull(reference), await world.engine.imageStore.imageId(reference));
    assertLess(registry.link.sentBytes, 2 * MIB + OVERHEAD_BYTES);
  },

  async "a registry that ignores ranges costs two tries, and then the download counts as lost"(world) {
    const { registry } = world.podman;
    const layer = await world.noise(2);
    const image = registry.add("no-ranges", layer);
    registry.cutAfterBytes = MIB;
    await assertRejects(() => world.pull(image), LostDownloadError, "the registry cannot resume");
    assertEquals(registry.requests.filter((request) => request.endsWith(sha256Hex(layer))).length, 2);
    registry.cutAfterBytes = null;
    await world.pull(image);
  },

  async "an image that cannot fit is refused before its layers are downloaded"(world) {
    const { registry } = world.podman;
    const layer = await world.noise(1);
    const image = registry.add("huge", layer, false, 2 ** 52);
    const error = await assertRejects(() => world.pull(image), FleetError, "no space left on device: it needs");
    assertEquals(error.code, "E_ENGINE_DISK_FULL");
    assert(!registry.requests.some((request) => request.endsWith(sha256Hex(layer))));
  },

  async "a mirror is asked first, with its own login, and a blocked registry is never asked"(world) {
    const { podman: { registry: origin }, registry } = world;
    await registry.push("copy/app:1", [await world.noise(2)]);
    await world.setRegistries(`
      [[registry]]
      location = "${origin.host}"
      insecure = true
      mirror = [{ location = "${registry.host}/copy" }]
      [[registry]]
      location = "${origin.host}/blocked"
      blocked = true`);
    origin.requests.length = 0;
    registry.cutEvery(MIB);
    await world.pull(`${origin.host}/app:1`, { login: { user: "of the origin", password: "refused by the mirror" } });
    await assertRejects(() => world.pull(`${origin.host}/blocked/app:1`), FleetError, "blocked");
    assertEquals(origin.requests, []);
    await world.pull(origin.add("not-mirrored", await world.noise(1)));
  },

  async "a registry that is not declared insecure is never asked over plain HTTP"(world) {
    const { registry } = world.podman;
    await world.setRegistries("");
    registry.requests.length = 0;
    await assertRejects(async () => world.pull(registry.add("plain", await world.noise(1))), FleetError, "HTTPS");
    assertEquals(registry.requests, []);
  },
};

Deno.test({
  name: `Podman: pulls over a link that breaks${missing === undefined ? "" : ` (skipped: ${missing})`}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const podman = stack.adopt(await PodmanService.start(), (service) => service.close());
    const registry = stack.use(await RealRegistry.start(`${podman.directory}/r`));
    await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
    await podman.writeUserFile("auth.json", registry.authFile);
    const world = new World(podman, registry);
    for (const [name, run] of Object.entries(STEPS)) {
      registry.link.plan = () => ({ kind: "none" });
      podman.registry.intercept = () => undefined;
      await world.setPolicy({ default: ACCEPT });
      await t.step(name, () => run(world));
      await world.engine.imageStore.discardDownloads(() => false);
      // The records of aborted pulls stay for a while.
      for (const path of world.downloads()) await Deno.remove(path);
      await podman.reset();
    }
  },
});
