/**
 * What every container engine must do, whatever it is made of.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { ContainerEngine, ContainerSpec, EngineContainer } from "../../agent/podman/port.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { waitUntil } from "../../testing/wait_until.ts";

/** An engine to test, with an image on it whose command is a shell. */
export interface EngineWorld {
  readonly engine: ContainerEngine;
  /** Reference of an image on the device, with `/bin/sh` and `/bin/sleep`. */
  readonly image: string;
  /** Reference of an image that a registry has and the device has not. Its containers get an anonymous volume. */
  readonly remoteImage: string;
  /** Reference of an image that no registry has. */
  readonly unknownImage: string;
  /** Reference of an image whose content the registry has lost. */
  readonly damagedImage: string;
  /** Like `remoteImage`, with a layer of its own. */
  readonly fragileImage: string;
  /** Empties a file of that image, as a power cut after its pull does. */
  readonly damageImage: () => Promise<void>;
  /** Does the same to a container's own layer. Absent where a container is a plain copy of its image. */
  readonly damageContainer?: (id: string) => Promise<void>;
  /** Ends a container from inside, with a code. */
  readonly exit: (container: EngineContainer, code: number) => Promise<void>;
  /** Lets the fake do what a real container does whose command fails at once. */
  readonly crash?: (id: string, times: number) => void;
  /** Lets the fake do what the restart policy does after an exit with that code. */
  readonly restartAfter?: (id: string, code: number) => void;
  /** Lets the fake do what a real container does whose command writes a file. */
  readonly write?: (id: string, sizeBytes: number) => void;
  /** Lets the fake do what a real container does whose program has finished starting. */
  readonly becomeReady?: () => void;
  /** Lets the fake do what a real container does that goes on working after its stop signal. */
  readonly delayStops?: () => void;
  /** Lets a container of `startSlow()` finish its work. */
  readonly finishWork: (id: string) => Promise<void>;
  /** Runs a container's health check once, besides what the engine does by itself. */
  readonly check: (container: EngineContainer) => Promise<void>;
  /** Makes a secret on the device. */
  readonly secret: (name: string, value: string) => Promise<void>;
  /** Names of all volumes. */
  readonly volumes: () => Promise<string[]>;
  /** Whether containers may run on a bridge. They may not if that would change the network of the test's machine. */
  readonly hasBridges?: boolean;
  /** Names of all networks. */
  readonly networks: () => Promise<string[]>;
  readonly close: () => Promise<void>;
}

const LABEL = "example.com/test";

function spec(world: EngineWorld, name: string, changes: Partial<ContainerSpec> = {}): ContainerSpec {
  return {
    name,
    image: world.image,
    labels: { [LABEL]: name },
    // Ends at SIGTERM, and with the code that a file of the world asks for.
    command: ["/bin/sh", "-c", "trap 'exit 0' TERM; while [ ! -e /exit ]; do sleep 0.1; done; exit $(cat /exit)"],
    env: { ONE: "1" },
    ports: [],
    volumes: [],
    restartPolicy: "no",
    stopTimeoutS: 2,
    ...changes,
  };
}

async function only(world: EngineWorld, name: string): Promise<EngineContainer> {
  const found = await world.engine.list({ [LABEL]: name });
  assertEquals(found.length, 1, `containers with the label ${name}`);
  const [container] = found;
  assert(container !== undefined);
  return container;
}

async function assertCode(work: () => Promise<unknown>, code: string): Promise<void> {
  const error = await assertRejects(work, FleetError);
  assertEquals(error.code, code, error.message);
}

/** Starts a container that outlives its stop signal. It exits with 0 at `finishWork()`, and with 1 at a second signal. */
async function startSlow(world: EngineWorld, stopTimeoutS: number): Promise<string> {
  world.delayStops?.();
  const work = "sleep 600 & wait $!";
  const script = `trap 'exit 0' USR1; trap 'trap "exit 1" TERM' TERM; : >/ready; while :; do ${work}; done`;
  const command = ["/bin/sh", "-c", "until [ -e /ready ]; do sleep 0.1; done"];
  const healthCheck = { command, intervalS: 600, timeoutS: 30, retries: 1, startPeriodS: 0 };
  const slow = { command: ["/bin/sh", "-c", script], healthCheck, restartPolicy: "always", stopTimeoutS } as const;
  const id = await world.engine.create(spec(world, "slow", slow));
  await world.engine.start(id);
  await world.check(await only(world, "slow"));
  return id;
}

/** Begins a stop, and gives up waiting for it as an exiting agent does. */
async function beginStop({ engine }: EngineWorld, id: string): Promise<void> {
  const leave = new AbortController();
  await assertRejects(() => engine.stop(id, false, { signal: leave.signal, onSignalled: () => leave.abort() }));
}

/** The suite: a name, and what must hold. */
export const ENGINE_SUITE: readonly { readonly name: string; run(world: EngineWorld): Promise<void> }[] = [
  {
    name: "says its version",
    run: async ({ engine }) => assert(/^\d+\.\d+/.test(await engine.version())),
  },
  {
    name: "a container is created, started, stopped and removed, and each step is idempotent",
    async run(world) {
      const { engine } = world;
      const id = await engine.create(spec(world, "web.app"));
      const made = await only(world, "web.app");
      assertEquals([made.id, made.name, made.phase, made.startedAtS], [id, "web.app", "created", 0]);
      assertEquals(await engine.isFromOtherVersion(made), false);
      await engine.start(id);
      await engine.start(id);
      const running = await only(world, "web.app");
      assertEquals(running.phase, "running");
      assert(running.startedAtS > 0);
      assert(/^sha256:[0-9a-f]{64}$/.test(await engine.imageStore.imageDigest(running.imageId) ?? ""));
      assertEquals(await engine.imageStore.imageDigest("0".repeat(64)), null);
      await assertCode(() => engine.remove(id), "E_ENGINE_REFUSED");
      await engine.stop(id);
      await engine.stop(id);
      const stopped = await only(world, "web.app");
      assertEquals(stopped.phase, "exited");
      assert(stopped.exitedAtS >= stopped.startedAtS);
      await engine.remove(id);
      await engine.remove(id);
      await engine.stop(id);
      assertEquals(await engine.list({ [LABEL]: "web.app" }), []);
    },
  },
  {
    name: "a stop that is taken over sends no second signal, and the container cannot be removed meanwhile",
    async run(world) {
      const id = await startSlow(world, 120);
      await beginStop(world, id);
      const signalled = Promise.withResolvers<{ leftMs: number; timeoutS: number }>();
      const stop = world.engine.stop(id, false, { leftMs: 60_000, onSignalled: signalled.resolve });
      const { leftMs, timeoutS } = await signalled.promise;
      assertEquals([Math.round(leftMs / 1_000), timeoutS], [60, 120]);
      await assertCode(() => world.engine.remove(id), "E_ENGINE_REFUSED");
      await world.finishWork(id);
      assertEquals(await stop, "stopped");
      const { exitCode, phase } = await only(world, "slow");
      assertEquals([phase, exitCode], ["exited", 0]);
    },
  },
  {
    name: "a stop tells that it has killed a container at its timeout",
    async run(world) {
      const id = await startSlow(world, 1);
      assertEquals(await world.engine.stop(id), "killed");
      assertEquals((await only(world, "slow")).exitCode, 137);
      assertEquals(await world.engine.stop(id), "stopped");
    },
  },
  {
    name: "a stop that is taken over kills the container when the time that was left is up",
    async run(world) {
      const id = await startSlow(world, 120);
      await beginStop(world, id);
      assertEquals(await world.engine.stop(id, false, { leftMs: 0 }), "killed");
      const { exitCode, phase } = await only(world, "slow");
      assertEquals([phase, exitCode], ["exited", 137]);
    },
  },
  {
    name: "lists the containers that have all the given labels",
    async run(world) {
      const { engine } = world;
      const a = await engine.create(spec(world, "a", { labels: { [LABEL]: "both", "example.com/x": "1" } }));
      const b = await engine.create(spec(world, "b", { labels: { [LABEL]: "both", "example.com/x": "2" } }));
      const ids = async (labels: Record<string, string | null>) =>
        (await engine.list(labels)).map(({ id }) => id).sort();
      assertEquals(await ids({ [LABEL]: "both" }), [a, b].sort());
      assertEquals(await ids({ [LABEL]: "both", "example.com/x": "2" }), [b]);
      assertEquals(await ids({ [LABEL]: null, "example.com/x": null }), [a, b].sort());
      assertEquals(await ids({ [LABEL]: "bot" }), []);
      const found = (await engine.list({ "example.com/x": "1" }))[0];
      assertEquals(found?.labels["example.com/x"], "1");
    },
  },
  {
    name: "a name is unique, and can be passed to another container",
    async run(world) {
      const { engine } = world;
      const old = await engine.create(spec(world, "web.app"));
      await engine.start(old);
      await assertCode(() => engine.create(spec(world, "web.app")), "E_ENGINE_NAME_TAKEN");
      const next = await engine.create(spec(world, "web.app_next"));
      await assertCode(() => engine.rename(next, "web.app"), "E_ENGINE_NAME_TAKEN");
      await engine.stop(old);
      await engine.remove(old);
      await engine.rename(next, "web.app");
      assertEquals((await engine.list({ [LABEL]: "web.app_next" })).map(({ id, name }) => [id, name]), [[
        next,
        "web.app",
      ]]);
    },
  },
  {
    name: "reports how a container exited",
    async run(world) {
      const { engine } = world;
      const id = await engine.create(spec(world, "job"));
      await engine.start(id);
      await world.exit(await only(world, "job"), 7);
      await waitUntil("its end", async () => (await only(world, "job")).phase === "exited", 20_000);
      const ended = await only(world, "job");
      assertEquals(ended.exitCode, 7);
      assert(ended.exitedAtS >= ended.startedAtS);
    },
  },
  {
    name: "reports a container's health",
    async run(world) {
      const { engine } = world;
      for (const [name, code, health] of [["well", 0, "healthy"], ["ill", 1, "unhealthy"]] as const) {
        const command = ["/bin/sh", "-c", `exit ${code}`];
        const healthCheck = { command, intervalS: 1, timeoutS: 30, retries: 1, startPeriodS: 0 };
        const id = await engine.create(spec(world, name, { healthCheck }));
        assertEquals((await only(world, name)).phase, "created");
        await engine.start(id);
        await waitUntil(health, async () => {
          await world.check(await only(world, name));
          return (await only(world, name)).health === health;
        }, 20_000);
      }
      await engine.start(await engine.create(spec(world, "none")));
      assertEquals((await only(world, "none")).health, null);
    },
  },
  {
    name: "early health checks find a container healthy long before its interval, and their failures do not count",
    async run(world) {
      const { engine } = world;
      const command = ["/bin/sh", "-c", "echo >>/checks; [ $(/bin/busybox wc -l </checks) -ge 3 ]"];
      const healthCheck = { command, intervalS: 600, timeoutS: 30, retries: 1, startPeriodS: 0 };
      const id = await engine.create(spec(world, "slow", { healthCheck }));
      await engine.start(id);
      world.becomeReady?.();
      await waitUntil("a result", async () => {
        assert(await engine.checkHealthEarly(id));
        return (await only(world, "slow")).health !== "starting";
      }, 60_000);
      assertEquals((await only(world, "slow")).health, "healthy");
    },
  },
  {
    name: "gives a container the device's secrets, and creates none if a secret is missing",
    async run(world) {
      const { engine } = world;
      const secrets = [{ name: "shop-key", env: "" }, { name: "shop-key", env: "KEY" }];
      await assertCode(() => engine.create(spec(world, "app", { secrets })), "E_ENGINE_NO_SECRET");
      await world.secret("shop-key", "s3cret");
      await engine.secretStore.create("other", new Uint8Array([0, 255]));
      await assertCode(() => engine.secretStore.create("other", new Uint8Array(1)), "E_ENGINE_REFUSED");
      assertEquals((await engine.secretStore.names()).sort(), ["other", "shop-key"]);
      for (const _ of ["present", "missing"]) await engine.secretStore.remove("other");
      assertEquals(await engine.secretStore.names(), ["shop-key"]);
      // It ends with 7 if both are as they must be.
      const test = '[ "$(cat /run/secrets/shop-key)" = s3cret ] && [ "$KEY" = s3cret ] && exit 7';
      await engine.start(await engine.create(spec(world, "app", { secrets, command: ["/bin/sh", "-c", test] })));
      await world.exit(await only(world, "app"), 7).catch(() => {});
      await waitUntil("its end", async () => (await only(world, "app")).phase === "exited", 20_000);
      assertEquals((await only(world, "app")).exitCode, 7);
    },
  },
  {
    name: "a missing object has its own error code",
    async run(world) {
      const { engine } = world;
      const id = "0".repeat(64);
      await assertCode(() => engine.start(id), "E_ENGINE_NO_CONTAINER");
      await assertCode(() => engine.rename(id, "x"), "E_ENGINE_NO_CONTAINER");
      await assertCode(() => engine.create(spec(world, "x", { image: "localhost/none:1" })), "E_ENGINE_NO_IMAGE");
      assertEquals(await engine.list({ [LABEL]: "x" }), []);
    },
  },
  {
    name: "looks up and pulls an image",
    async run(world) {
      const { engine, image, remoteImage } = world;
      assert(await engine.imageStore.imageId(image) !== null);
      assertEquals(await engine.imageStore.imageId(remoteImage), null);
      const id = await engine.imageStore.pull(remoteImage, AbortSignal.timeout(60_000));
      assertEquals(await engine.imageStore.imageId(remoteImage), id);
      assertEquals(await engine.imageStore.pull(remoteImage, AbortSignal.timeout(60_000)), id);
      await engine.create(spec(world, "pulled", { image: remoteImage }));
      assertEquals((await only(world, "pulled")).imageId, id);
    },
  },
  {
    name: "an unused image is removed without affecting others",
    async run(world) {
      const { engine, image, remoteImage } = world;
      const id = await engine.imageStore.pull(remoteImage, AbortSignal.timeout(60_000));
      const container = await engine.create(spec(world, "user", { image: remoteImage }));
      assertEquals(await engine.imageStore.removeImage(id), false);
      await engine.remove(container);
      assertEquals(await engine.imageStore.removeImage(id), true);
      assertEquals(await engine.imageStore.removeImage(id), true);
      assertEquals(await engine.imageStore.imageId(remoteImage), null);
      assert(await engine.imageStore.imageId(image) !== null);
    },
  },
  {
    name: "a volume outlives its container",
    async run(world) {
      const { engine, remoteImage } = world;
      await engine.imageStore.pull(remoteImage, AbortSignal.timeout(60_000));
      const volumes = [{ type: "named", source: "kept", target: "/kept", readOnly: false }] as const;
      const id = await engine.create(spec(world, "user", { image: remoteImage, volumes }));
      const [{ name } = { name: "" }] = (await engine.inspect(id)).volumes;
      await engine.remove(id);
      assertEquals((await world.volumes()).sort(), [name, "kept"].sort());
    },
  },
  {
    name: "an anonymous volume passes from one container to the next, at a free path that the image declares",
    async run(world) {
      const { engine, remoteImage: image } = world;
      await engine.imageStore.pull(image, AbortSignal.timeout(60_000));
      const named = [{ type: "named", source: "kept", target: "/kept", readOnly: false }] as const;
      const old = await engine.create(spec(world, "old", { image, volumes: named }));
      const { isDamaged, volumes: inheritedVolumes } = await engine.inspect(old);
      assertEquals([isDamaged, inheritedVolumes.map(({ target }) => target)], [false, ["/anonymous"]]);
      const heir = async (name: string, changes: Partial<ContainerSpec>) => {
        const id = await engine.create(spec(world, name, { inheritedVolumes, ...changes }));
        return { id, volumes: (await engine.inspect(id)).volumes };
      };
      assertEquals((await heir("undeclared", {})).volumes, []);
      assertEquals((await heir("taken", { image, volumes: [{ ...named[0], target: "/anonymous" }] })).volumes, []);
      const next = await heir("next", { image });
      assertEquals(next.volumes, inheritedVolumes);
      await engine.remove(old);
      await engine.remove(next.id);
      assertEquals((await world.volumes()).length, 2);
      assertEquals((await heir("last", { image })).volumes, inheritedVolumes);
      await assertCode(() => engine.inspect(old), "E_ENGINE_NO_CONTAINER");
    },
  },
  {
    name: "measures what a container has written outside its volumes",
    async run(world) {
      const { engine } = world;
      const sizeBytes = 4 * 1_024 * 1_024;
      const command = ["/bin/sh", "-c", `/bin/busybox head -c ${sizeBytes} /dev/zero >/runaway; exec sleep 600`];
      const id = await engine.create(spec(world, "writer", { command, stopTimeoutS: 0 }));
      assert(await engine.layerBytes(id) < sizeBytes / 4);
      await engine.start(id);
      world.write?.(id, sizeBytes);
      await waitUntil("its file", async () => await engine.layerBytes(id) >= sizeBytes, 20_000);
    },
  },
  {
    name: "reads the counters of the running containers with a label, and gives no counter as 0",
    async run(world) {
      const { engine } = world;
      assertEquals(await engine.readCounters(LABEL), []);
      await engine.create(spec(world, "unstarted"));
      await engine.start(await engine.create(spec(world, "unlabelled", { labels: {} })));
      await engine.start(await engine.create(spec(world, "app")));
      const { id, startedAtS } = await only(world, "app");
      const [found, ...others] = await engine.readCounters(LABEL);
      assertEquals([found?.id, found?.name, found?.labels[LABEL], others], [id, "app", "app", []]);
      assertEquals(found?.startedAtS, startedAtS);
      assert(![found?.cpu?.usedMs, found?.memoryBytes, found?.memoryMaxBytes].includes(0));
    },
  },
  {
    name: "a damaged image counts as missing, and only a pull after its removal repairs it",
    async run({ damageImage, engine, fragileImage }) {
      const pull = () => engine.imageStore.pull(fragileImage, AbortSignal.timeout(60_000));
      const id = await pull();
      assertEquals(await engine.imageStore.imageId(id), id);
      await damageImage();
      assertEquals([await engine.imageStore.imageId(fragileImage), await engine.imageStore.imageId(id)], [null, null]);
      assertEquals([await pull(), await engine.imageStore.imageId(id)], [id, null]);
      assertEquals(await engine.imageStore.imagesSharingDamage(id), [id]);
      assertEquals(await engine.imageStore.removeImage(id), true);
      assertEquals([await pull(), await engine.imageStore.imageId(fragileImage)], [id, id]);
    },
  },
  {
    name: "a damaged container does not start, and still reports its volumes",
    async run(world) {
      const { damageContainer, engine, remoteImage: image } = world;
      await engine.imageStore.pull(image, AbortSignal.timeout(60_000));
      const id = await engine.create(spec(world, "damaged", { image }));
      await engine.create(spec(world, "other", { image }));
      const { volumes } = await engine.inspect(id);
      assertEquals(volumes.length, 1);
      if (damageContainer === undefined) return;
      await damageContainer(id);
      assertEquals(await engine.inspect(id), { isDamaged: true, volumes });
      await assertRejects(() => engine.start(id), FleetError);
      await engine.remove(id);
      assertEquals((await world.volumes()).length, 2);
    },
  },
  {
    name: "a crash loop is counted until a stop ends it, and a start counts from zero",
    async run(world) {
      const { engine } = world;
      const id = await engine.create(
        spec(world, "loop", { command: ["/bin/sh", "-c", "exit 3"], restartPolicy: "on-failure" }),
      );
      await engine.start(id);
      world.crash?.(id, 4);
      await waitUntil("4 restarts", async () => ((await only(world, "loop")).restarts ?? 0) >= 4, 60_000);
      const end = async () => {
        await engine.stop(id, true);
        // Podman calls it stopped for as long as it may still restart it.
        await waitUntil("its end", async () => (await only(world, "loop")).state === "exited", 30_000);
      };
      await end();
      assert((await only(world, "loop")).exitCode !== 0);
      // A look that comes late finds four new restarts. A count that went on would never be lower again.
      await waitUntil("a count from zero", async () => {
        await engine.start(id);
        if (((await only(world, "loop")).restarts ?? 0) < 4) return true;
        await end();
        return false;
      });
      await engine.stop(id);
      await engine.remove(id);
    },
  },
  {
    name: "a restart by the policy keeps the previous exit code and resets the health, and a start forgets the code",
    async run(world) {
      const { engine } = world;
      const script = "until [ -s /exit ]; do sleep 0.1; done; sleep 0.5; code=$(cat /exit); : >/exit; exit $code";
      // Only the first run passes the check.
      const command = ["/bin/sh", "-c", "[ ! -e /exit ]"];
      const healthCheck = { command, intervalS: 600, timeoutS: 30, retries: 3, startPeriodS: 0 };
      const worker = { command: ["/bin/sh", "-c", script], restartPolicy: "always", healthCheck } as const;
      const id = await engine.create(spec(world, "worker", worker));
      await engine.start(id);
      await world.check(await only(world, "worker"));
      assertEquals((await only(world, "worker")).health, "healthy");
      for (const [index, code] of [0, 3].entries()) {
        await world.exit(await only(world, "worker"), code);
        world.restartAfter?.(id, code);
        await waitUntil("the restart", async () => {
          const { exitCode, phase, restarts = 0 } = await only(world, "worker");
          if (phase !== "running") assertEquals([phase, exitCode, restarts], ["exited", code, index]);
          return phase === "running" && restarts === index + 1;
        }, 30_000);
        const { health, previousExitCode } = await only(world, "worker");
        assertEquals([previousExitCode, health], [code, "starting"]);
      }
      await engine.stop(id, true);
      await engine.start(id);
      assertEquals((await only(world, "worker")).previousExitCode, undefined);
      await engine.stop(id, true);
    },
  },
  {
    name: "a killed container does not look like a finished job, and starts again without its last health",
    async run(world) {
      const { engine } = world;
      const command = ["/bin/sh", "-c", "exit 1"];
      const healthCheck = { command, intervalS: 1, timeoutS: 30, retries: 1, startPeriodS: 0 };
      const id = await engine.create(spec(world, "sick", { healthCheck }));
      await engine.start(id);
      await waitUntil("a failure that counts", async () => {
        await world.check(await only(world, "sick"));
        return (await only(world, "sick")).health === "unhealthy";
      }, 20_000);
      await engine.stop(id, true);
      assertEquals((await only(world, "sick")).exitCode, 137);
      await engine.start(id);
      assertEquals((await only(world, "sick")).health, "starting");
      assert((await engine.imageStore.freeBytes() ?? 0) > 0);
    },
  },
  {
    name: "a network comes with its first container, and is pruned only by its labels and after its last",
    async run(world) {
      const { engine } = world;
      const labels = { [LABEL]: "ours" };
      const network = { name: "fleet-test", labels, names: ["db", "home_db"] };
      const create = (name: string) => engine.create(spec(world, name, { sharedNetwork: true, network }));
      const survives = async (pruned: Record<string, string>) => {
        await engine.networking.prune(pruned);
        return (await world.networks()).includes(network.name);
      };
      const ids = [await create("db"), await create("db_next")];
      for (const id of ids) {
        assert(await survives(labels));
        await engine.remove(id);
      }
      assertEquals([await survives({ [LABEL]: "theirs" }), await survives(labels)], [true, false]);
    },
  },
  {
    name: "a container's address changes at each start until it is made static, and two cannot run with one address",
    async run(world) {
      const { engine, engine: { addresses } } = world;
      const network = { name: "fleet-addresses", labels: {}, names: ["db"] };
      const subnet = await addresses.subnetOf(network) ?? "";
      const at = (host: number) => ({ ...network, address: subnet.replace("0/24", String(host)) });
      const old = await engine.create(spec(world, "old", { sharedNetwork: true, network }));
      const next = await engine.create(spec(world, "next", { sharedNetwork: true, network: at(2) }));
      assertEquals([subnet.endsWith(".0/24"), await addresses.addressOf(old, network.name)], [true, undefined]);
      if (!world.hasBridges) return;
      const assertRestartsAt = async (id: string, host: number) => {
        await engine.stop(id);
        await engine.start(id);
        assertEquals(await addresses.addressOf(id, network.name), at(host).address);
      };
      for (const host of [2, 3]) await assertRestartsAt(old, host);
      assertEquals([await addresses.assign(old, at(2)), await addresses.addressOf(old, "other")], [false, null]);
      await engine.stop(old);
      assert(await addresses.assign(old, at(2)));
      for (const host of [2, 2]) await assertRestartsAt(old, host);
      await assertCode(() => engine.start(next), "E_ENGINE_ADDRESS_TAKEN");
      assert(await addresses.assign(next, at(254)));
      await assertRestartsAt(next, 254);
    },
  },
  {
    name: "a failed pull is reported, even if the response began well",
    async run({ damagedImage, engine, unknownImage }) {
      for (const image of [unknownImage, damagedImage]) {
        await assertCode(() => engine.imageStore.pull(image, AbortSignal.timeout(120_000)), "E_ENGINE_PULL");
        assertEquals(await engine.imageStore.imageId(image), null);
      }
    },
  },
  {
    name: "an aborted pull rejects with the reason",
    async run({ engine, remoteImage }) {
      const reason = new Error("drain");
      const error = await assertRejects(() => engine.imageStore.pull(remoteImage, AbortSignal.abort(reason)), Error);
      assertEquals(error, reason);
    },
  },
];
