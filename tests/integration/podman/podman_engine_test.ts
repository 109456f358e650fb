/** The port's conformance suite on a real Podman. */
import { assertEquals, assertGreaterOrEqual, assertRejects, assertStringIncludes } from "@std/assert";
import { cgroupInfo } from "../../../agent/podman/api/podman_answers.ts";
import { PodmanApi } from "../../../agent/podman/api/podman_api.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { ENGINE_SUITE, type EngineWorld } from "../../conformance/container_engine.ts";
import { canRun } from "../../../testing/run_program.ts";
import { SETTINGS_PROBE, SETTINGS_PROBE_OUTPUT } from "../../../testing/samples/settings_probe.ts";
import { hasRunc, podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

function realWorld(service: PodmanService): EngineWorld {
  const { registry } = service;
  // More padding makes it another layer.
  const fragile = new Uint8Array(service.layer.length + 1_024);
  fragile.set(service.layer);
  return {
    engine: new PodmanEngine(service.socket, { downloads: service.downloads }),
    image: service.image,
    remoteImage: registry.add("app", service.layer),
    unknownImage: `${registry.host}/none:1`,
    damagedImage: registry.add("damaged", service.layer.slice(0, 1_024), true),
    fragileImage: registry.add("fragile", fragile),
    damageImage: () => Deno.truncate(`${service.directory}/root/vfs/dir/${sha256Hex(fragile)}/bin/busybox`),
    exit: async ({ id }, code) => {
      const { code: failed, stderr } = await service.podman("exec", id, "/bin/sh", "-c", `echo ${code} > /exit`);
      if (failed !== 0) throw new Error(stderr);
    },
    finishWork: async (id) => void await service.podman("kill", "--signal", "USR1", id),
    check: async ({ id }) => void await service.podman("healthcheck", "run", id),
    secret: async (name, value) => {
      await Deno.writeTextFile(`${service.directory}/secret`, value);
      await service.podman("secret", "create", name, `${service.directory}/secret`);
    },
    volumes: async () => (await service.podman("volume", "ls", "--quiet")).stdout.split("\n").filter(Boolean),
    networks: async () => (await service.podman("network", "ls", "--quiet")).stdout.split("\n"),
    close: () => service.reset(),
  };
}

Deno.test({
  name: `Podman: an image of a private registry needs the device's login, which is read for each pull${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const { registry } = service;
      const image = registry.add("private", service.layer);
      registry.login = "device-1:s3cr3t!?>~";
      const registryAuthFile = `${service.directory}/auth.json`;
      const engine = new PodmanEngine(service.socket, { registryAuthFile, downloads: service.downloads });
      const pull = () => engine.imageStore.pull(image, AbortSignal.timeout(60_000));
      const write = (login: string, mode: number) => {
        const auths = { [registry.host]: { auth: btoa(login) }, "other.example": {} };
        return Deno.writeTextFile(registryAuthFile, JSON.stringify({ auths }), { mode });
      };
      assertStringIncludes((await assertRejects(pull, FleetError)).message, "Cannot read the registry auth file");
      await write("device-1:wrong", 0o600);
      assertStringIncludes((await assertRejects(pull, FleetError)).message, "unauthorized");
      await write(registry.login, 0o600);
      await pull();
      await Deno.chmod(registryAuthFile, 0o644);
      const error = await assertRejects(pull, FleetError);
      assertStringIncludes(error.message, "its mode is 0644");
      assertEquals([error.code, error.message.includes("s3cr3t")], ["E_ENGINE_PULL", false]);
    } finally {
      await service.close();
    }
  },
});

Deno.test({
  name: `Podman: a stopping container keeps its time and is then killed, although the service has restarted${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const engine = new PodmanEngine(service.socket);
      // The first process of a container ignores a signal for which it has no handler.
      const deaf = { name: "app", image: service.image, command: ["/bin/sleep", "600"], stopTimeoutSeconds: 4 };
      const id = await engine.create({ ...containerContent(deaf), name: "app" });
      await engine.start(id);
      const signalled = Promise.withResolvers<void>();
      // A busy machine reports the signal seconds after Podman's timer has begun, so only this time surely precedes it.
      const askedMs = performance.now();
      const stop = engine.stop(id, false, { onSignalled: () => signalled.resolve() });
      await signalled.promise;
      await service.restart();
      assertEquals(await stop, "killed");
      assertGreaterOrEqual(performance.now() - askedMs, 4_000);
      assertEquals((await engine.list({})).map(({ exitCode, phase }) => [phase, exitCode]), [["exited", 137]]);
    } finally {
      await service.close();
    }
  },
});

const noRunc = skipped || (hasRunc() ? "" : " (skipped: runc is not installed)");

Deno.test({
  name: `Podman: a container's limits reach the kernel${noRunc}`,
  ignore: noRunc !== "",
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const limits = { memoryMiB: 64, cpuPercent: 150, processes: 99 };
      const content = containerContent({ name: "app", image: service.image, command: ["/bin/sh"], limits });
      const id = await new PodmanEngine(service.socket).create({ ...content, name: "app" });
      const format =
        "{{.HostConfig.Memory}} {{.HostConfig.CpuQuota}} {{.HostConfig.CpuPeriod}} {{.HostConfig.PidsLimit}}";
      const { stdout } = await service.podman("inspect", "--format", format, id);
      assertEquals(stdout.trim(), `${64 * 1_048_576} 150000 100000 99`);
    } finally {
      await service.close();
    }
  },
});

Deno.test({
  name: `Podman: a container gets its files and settings, also as another user with a read-only root${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const engine = new PodmanEngine(service.socket);
      await engine.secretStore.create("key", new TextEncoder().encode("s3cr3t\n"));
      await engine.secretStore.create("fleet-file-server", new Uint8Array(1));
      // A link such as those in /dev/serial/by-path may lead to another node after a boot.
      const link = `${service.directory}/usb-0:1:1.0`;
      await Deno.symlink("/dev/null", link);
      const devices = [{ source: link, target: "/dev/radio" }];
      const content = containerContent({ ...SETTINGS_PROBE, image: service.image, devices });
      const id = await engine.create({ ...content, name: "app" });
      assertEquals((await engine.secretStore.names()).sort(), ["fleet-file-server", "key"]);
      await Deno.remove(link);
      await Deno.symlink("/dev/zero", link);
      const { stderr, stdout } = await service.podman("start", "--attach", id);
      assertEquals(stdout.trim().split("\n"), SETTINGS_PROBE_OUTPUT, stderr);
    } finally {
      await service.close();
    }
  },
});

const noInit = skipped || (canRun("catatonit", ["--version"]) ? "" : " (skipped: catatonit is not installed)");

Deno.test({
  name: `Podman: with init, a signal stops a program that has no handler, and orphans are reaped${noInit}`,
  ignore: noInit !== "",
  fn: async () => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const engine = new PodmanEngine(service.socket);
    const content = containerContent({ name: "app", image: service.image, command: ["/bin/sleep", "600"], init: true });
    const id = await engine.create({ ...content, name: "app" });
    await engine.start(id);
    const orphan = (await service.podman("exec", id, "/bin/sh", "-c", "sleep 600 >&- 2>&- & echo $!")).stdout.trim();
    const reaped = `kill ${orphan} || exit; while [ -e /proc/${orphan} ]; do sleep 0.05; done`;
    assertEquals((await service.podman("exec", id, "busybox", "timeout", "30", "/bin/sh", "-c", reaped)).code, 0);
    await engine.stop(id);
    assertEquals((await engine.list({})).map(({ exitCode }) => exitCode), [143]);
  },
});

Deno.test({
  name: `Podman passes the engine's suite${skipped}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    for (const { name, run } of ENGINE_SUITE) {
      await t.step(`Podman: ${name}`, async () => {
        const world = realWorld(service);
        try {
          await run(world);
        } finally {
          await world.close();
        }
      });
    }
  },
});

Deno.test({
  name: `Podman: a pull repairs a damaged layer once the images that share it are removed${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const engine = new PodmanEngine(service.socket, { downloads: service.downloads });
      const base = new Uint8Array(service.layer.length + 1_024);
      base.set(service.layer);
      const images = [service.registry.add("app", [base, service.layer]), service.registry.add("base", base)] as const;
      const pull = (image: string) => engine.imageStore.pull(image, AbortSignal.timeout(60_000));
      const ids = [await pull(images[0]), await pull(images[1])] as const;
      await Deno.truncate(`${service.directory}/root/vfs/dir/${sha256Hex(base)}/bin/busybox`);
      assertEquals(await engine.imageStore.imagesSharingDamage(ids[1]), [...ids]);
      for (const id of ids) assertEquals(await engine.imageStore.removeImage(id), true);
      assertEquals(await engine.imageStore.imageId(await pull(images[1])), ids[1]);
    } finally {
      await service.close();
    }
  },
});

Deno.test({
  name: `Podman: it describes its cgroups in the fields that the agent reads${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const { host } = await new PodmanApi(service.socket).get({ what: "ask", path: "/libpod/info" }, cgroupInfo);
      assertEquals([host.cgroupManager, Array.isArray(host.cgroupControllers)], ["cgroupfs", true]);
      assertStringIncludes("v1 v2", host.cgroupVersion ?? "none");
      assertEquals(await new PodmanEngine(service.socket).lacksMemoryController(), false);
    } finally {
      await service.close();
    }
  },
});

Deno.test({
  name: `Podman: a container's CPU time grows, and its memory and limit are counted${noRunc}`,
  ignore: noRunc !== "",
  fn: async () => {
    const service = await PodmanService.start();
    try {
      const engine = new PodmanEngine(service.socket);
      const command = ["/bin/sh", "-c", "while :; do :; done"];
      const busy = { name: "app", image: service.image, command, limits: { memoryMiB: 64 }, stopTimeoutSeconds: 0 };
      await engine.start(await engine.create({ ...containerContent(busy), name: "app", labels: { busy: "1" } }));
      const read = async () => (await engine.readCounters("busy"))[0];
      const first = await read();
      assertEquals(first?.memoryMaxBytes, 64 * 1_024 * 1_024);
      assertGreaterOrEqual(first?.memoryBytes ?? 0, 1);
      const usedMs = first?.cpu?.usedMs ?? NaN;
      await waitUntil("more CPU time", async () => ((await read())?.cpu?.usedMs ?? 0) > usedMs + 50, 60_000);
    } finally {
      await service.close();
    }
  },
});
