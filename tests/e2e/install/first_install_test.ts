import { assert, assertEquals, assertFalse, assertMatch, assertStringIncludes } from "@std/assert";
import { agentConfig } from "../../../agent/config.ts";
import { readConfig } from "../../../lib/config/read_config.ts";
import { updaterConfig } from "../../../updater/config.ts";
import { firstInstall, InstallSandbox, PODMAN_HELPERS } from "./install_sandbox.ts";
import { setUp } from "./installed_device.ts";

const AGENT = "/usr/lib/harmony-fleet/fleet-agent-v1.0.0";
const UPDATER = "/usr/lib/harmony-fleet/fleet-updater-v1.0.0";

/** Every shell here that may be a device's `sh`. */
async function shells(): Promise<string[]> {
  const found: string[] = [];
  for (const shell of ["dash", "bash", "busybox"]) {
    const { success } = await new Deno.Command("sh", { args: ["-c", `command -v ${shell}`], stdout: "null" }).output();
    if (success && !(shell === "busybox" && await prefersApplets())) found.push(shell);
  }
  return found;
}

/** Some builds of busybox run their own commands whatever PATH says: then nothing can stand in for the system's. */
async function prefersApplets(): Promise<boolean> {
  const args = ["sh", "-c", "PATH=/none; ls /"];
  return (await new Deno.Command("busybox", { args, stdout: "null", stderr: "null" }).output()).success;
}

for (const shell of await shells()) {
  Deno.test(`install.sh sets up a device, starts it, and waits for READY (${shell})`, () =>
    InstallSandbox.use(async (world) => {
      const release = await world.release("1.0.0");
      const before = await world.tree(release);
      // A device whose login shell is busybox has it as sh.
      const options = shell === "busybox" ? { shell: world.path("fakes", "sh") } : { shell };
      if (shell === "busybox") {
        await Deno.writeTextFile(options.shell, '#!/bin/sh\nexec busybox sh "$@"\n', { mode: 0o755 });
      }
      const { code, err, out } = await world.live(firstInstall(world, release), options);
      assertEquals([code, err], [0, ""]);
      assertStringIncludes(out, "+ fleet-agent 1.0.0 is READY\n");
      const tree = await world.tree();
      const modes: Record<string, string> = {
        "/etc/harmony-fleet": "750",
        "/etc/harmony-fleet/agent.json": "640",
        "/etc/harmony-fleet/updater.json": "640",
        "/etc/harmony-fleet/nats-password": "640",
        "/etc/harmony-fleet/upgrade-trial": "644",
        "/usr/lib/harmony-fleet": "755",
        [AGENT]: "755",
        [UPDATER]: "755",
        "/usr/lib/harmony-fleet/allow-ping.sh": "644",
        "/usr/lib/harmony-fleet/configure-podman.sh": "644",
        "/usr/lib/harmony-fleet/filter-hosts.sh": "644",
        "/usr/lib/harmony-fleet/health-check.sh": "644",
        "/usr/lib/harmony-fleet/stop-containers.sh": "644",
        "/usr/local/bin/fleet-agent": "->",
        "/usr/local/sbin/fleet-updater": "->",
        "/usr/share/containers/oci/hooks.d/harmony-fleet.json": "644",
        "/var/lib/harmony-fleet": "755",
        "/var/lib/harmony-fleet/agent": "700",
        "/var/lib/harmony-fleet/home": "700",
        "/var/lib/harmony-fleet/installed-agents.sha256": "644",
        "/var/lib/harmony-fleet/updater": "700",
      };
      const ours = Object.entries(tree).filter(([path]) => path.includes("fleet") && !/\/(systemd|run)\//.test(path));
      assertEquals(Object.fromEntries(ours.map(([path, what]) => [path, what.split(" ")[0]])), modes);
      assertEquals(tree["/usr/local/bin/fleet-agent"], `-> ${AGENT}`);
      assertEquals(tree["/usr/local/sbin/fleet-updater"], `-> ${UPDATER}`);
      assertEquals(await world.tree(release), before);
    }));
}

Deno.test("install.sh writes configurations that the agent and the updater accept", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    for (const name of ["token", "creds", "ca", "artifacts"]) await world.write(world.path(name), name);
    const configure = async (...options: string[]) => {
      const base = ["--from", release, "--device-id=device-1", "--nats-server=tls://a:4222"];
      assertEquals((await world.live([...base, ...options])).code, 0);
      const path = (name: string) => world.device(`/etc/harmony-fleet/${name}`);
      const agent = await readConfig(path("agent.json"), agentConfig);
      return { nats: agent.nats, agent, updater: await readConfig(path("updater.json"), updaterConfig) };
    };
    const plain = await configure();
    assertEquals(plain.nats, { servers: ["tls://a:4222"] });
    assertEquals([plain.agent.deviceId, plain.agent.root], ["device-1", ""]);
    assertEquals(plain.updater.services.kind as string, "systemd");
    assertEquals([plain.updater.agentUser, plain.updater.socketGroup], ["fleet-agent", "fleet-agent"]);
    assertEquals(
      (await configure(
        "--nats-server",
        "nats://[::1]:4222",
        "--nats-user=u",
        "--nats-password-file",
        world.path("password"),
      ))
        .nats,
      { servers: ["tls://a:4222", "nats://[::1]:4222"], user: "u", passwordFile: "/etc/harmony-fleet/nats-password" },
    );
    assertEquals(
      (await configure("--token-file", world.path("token"))).nats.tokenFile,
      "/etc/harmony-fleet/nats-token",
    );
    const last = await configure(
      ...[
        "--creds-file",
        world.path("creds"),
        "--ca-file",
        world.path("ca"),
        "--artifact-ca-file",
        world.path("artifacts"),
      ],
    );
    assertEquals(last.nats.credentialsFile, "/etc/harmony-fleet/nats.creds");
    assertEquals(last.nats.caFile, "/etc/harmony-fleet/ca.pem");
    assertEquals(last.updater.tls?.caFile, "/etc/harmony-fleet/artifact-ca.pem");
    assertEquals(await Deno.readTextFile(world.device("/etc/harmony-fleet/artifact-ca.pem")), "artifacts");
    const previous = await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json.previous"));
    assertStringIncludes(previous, "nats-token");
  }));

Deno.test("install.sh accepts complete configuration files", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.write(world.path("agent"), '{"the":"agent"}');
    await world.write(world.path("updater"), '{"the":"updater"}');
    const files = ["--agent-config", world.path("agent"), "--updater-config", world.path("updater")];
    assertEquals((await world.live(["--from", release, ...files])).code, 0);
    const tree = await world.tree();
    assertEquals(tree["/etc/harmony-fleet/agent.json"], '640 {"the":"agent"}');
    assertEquals(tree["/etc/harmony-fleet/updater.json"], '640 {"the":"updater"}');
  }));

Deno.test("install.sh changes nothing on an up-to-date device, with or without options", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.addPodman();
    const args = firstInstall(world, release);
    assertEquals((await world.live(args)).code, 0);
    const [tree, orders] = [await world.tree(), await world.orders()];
    for (const again of [args, ["--from", release]]) {
      const { code, out } = await world.live(again);
      assertEquals(code, 0);
      assertStringIncludes(out, "Nothing to change\n");
    }
    assertEquals(await world.tree(), tree);
    // It looks at units, and at whether the agent runs here.
    const looks = / (?:show|enable) | --version$/;
    const later = (await world.orders()).slice(orders.length).filter((order) => !looks.test(order));
    assertEquals(later, []);
  }));

Deno.test("install.sh repairs what was changed by hand", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await setUp(world));
    const tree = await world.tree();
    await Deno.chmod(world.device("/etc/harmony-fleet/nats-password"), 0o644);
    await Deno.chmod(world.device("/var/lib/harmony-fleet/updater"), 0o755);
    await Deno.writeTextFile(world.device("/etc/systemd/system/fleet-agent.service"), "[Unit]\n");
    await Deno.writeTextFile(world.device(UPDATER), "damaged");
    await Deno.remove(world.device("/usr/local/bin/fleet-agent"));
    const { code, err, out } = await world.live(args);
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(out, "5 changes\n");
    assertEquals(await world.tree(), tree);
  }));

Deno.test("install.sh --dry-run says what it would do and does nothing", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const before = await world.tree();
    // Nobody has to be root to look.
    const { code, err, out } = await world.live([...firstInstall(world, release), "--dry-run"], {
      env: { FAKE_UID: "1" },
    });
    assertEquals([code, err], [0, ""]);
    assertStringIncludes(out, `would install ${AGENT}\n`);
    assertStringIncludes(out, `would link /usr/local/bin/fleet-agent to ${AGENT}\n`);
    assertFalse(out.includes("\n+ "));
    assertEquals(await world.tree(), before);
    assertEquals(await world.orders(), []);
  }));

Deno.test("install.sh --no-start starts nothing, and the next run does", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    assertEquals((await world.live([...firstInstall(world, release), "--no-start"])).code, 0);
    assertEquals((await world.orders()).filter((order) => / (?:start|restart|stop) /.test(order)), []);
    const { code, out } = await world.live(["--from", release]);
    assertEquals(code, 0);
    assertStringIncludes(out, "+ fleet-updater 1.0.0 is running\n");
    assertStringIncludes(out, "+ fleet-agent 1.0.0 is READY\n");
  }));

Deno.test("install.sh --root runs nothing, and leaves user and ownership to the image's first boot", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0", ["aarch64", "script"]);
    const args = [...firstInstall(world, release), "--root", world.root, "--arch", "aarch64", "--form", "compiled"];
    const { code, err } = await world.run(args);
    assertEquals([code, err], [0, ""]);
    assertEquals(await world.orders(), []);
    const tree = await world.tree();
    for (const unit of ["fleet-agent.service", "fleet-updater.service"]) {
      assertEquals(tree[`/etc/systemd/system/multi-user.target.wants/${unit}`], `-> ../${unit}`);
    }
    assertStringIncludes(tree["/usr/lib/sysusers.d/harmony-fleet.conf"] ?? "", "u fleet-agent - ");
    assertStringIncludes(
      tree["/usr/lib/tmpfiles.d/harmony-fleet.conf"] ?? "",
      "z /etc/harmony-fleet/* 0640 root fleet-agent",
    );
    assertFalse(Object.keys(tree).some((path) => path.includes("setup-")));
    assertStringIncludes((await world.run(args)).out, "Nothing to change\n");
    assertEquals((await world.run(["--root", world.root, "--uninstall", "--purge"])).code, 0);
    const left = Object.entries(await world.tree()).filter(([, what]) => !what.endsWith("folder"));
    assertEquals(left, []);
  }));

Deno.test("install.sh prepares an aarch64 image for pages of any size, unless it is told the form", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0", ["x86_64", "aarch64", "script"]);
    const prepare = (...options: string[]) =>
      world.run([...firstInstall(world, release), "--root", world.root, "--dry-run", ...options]);
    const aarch64 = ["--arch", "aarch64"];
    const lacking = await prepare(...aarch64);
    assertEquals(lacking.code, 1);
    assertStringIncludes(
      lacking.err,
      "it needs deno 2.9; use --deno FILE, or a release with runtime/; --form compiled",
    );
    assertStringIncludes((await prepare(...aarch64, "--form=compiled")).out, "Using the compiled build for aarch64\n");
    assertStringIncludes((await prepare("--arch=x86_64")).out, "Using the compiled build for x86_64\n");
    await world.write(`${release}/runtime/aarch64/deno`, "the deno of the release");
    await world.sign(release);
    assertStringIncludes((await prepare(...aarch64)).out, "Using the script build for aarch64\n");
  }));

Deno.test("install.sh sets up rootless Podman for the agent's user if Podman is installed", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.addPodman();
    await world.write(world.device("/etc/subuid"), "somebody:100000:65536\nother:300000:1000\n");
    const { code, err } = await world.live(firstInstall(world, release));
    assertEquals([code, err], [0, ""]);
    const orders = await world.orders();
    assert(orders.includes("usermod --add-subuids 301000-366535 fleet-agent"), orders.join("\n"));
    assert(orders.includes("usermod --add-subgids 100000-165535 fleet-agent"), orders.join("\n"));
    assert(orders.includes("loginctl enable-linger fleet-agent"));
    assert(orders.includes("systemctl --user enable --now podman.socket"));
    assert(orders.includes("systemctl --user enable podman-restart.service"));
    // Having Podman is one thing; to be asked to use it is another.
    const config = async () => {
      const { logs, podman } = JSON.parse(await Deno.readTextFile(world.device("/etc/harmony-fleet/agent.json")));
      return [podman, logs];
    };
    assertEquals(await config(), [undefined, undefined]);
    assertEquals((await world.live([...firstInstall(world, release), "--podman", "--no-logs"])).code, 0);
    assertEquals(await config(), [{ enabled: true }, { enabled: false }]);
  }));

Deno.test("install.sh adds the units for containers to a device without them, and --uninstall removes them", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.addPodman();
    const earlier = await world.release("0.9.0");
    const units = async () =>
      Object.keys(await world.tree()).filter((path) =>
        /containers(?:-\w+)?\.s|service\.d\/|generators\/|health/.test(path)
      ).sort();
    assertEquals((await world.live(firstInstall(world, earlier))).err, "");
    // The oldest releases installed none of these files.
    for (const path of await units()) await Deno.remove(world.device(path));

    assertEquals((await world.live(["--from", release])).err, "");
    assertEquals(await units(), [
      "/etc/systemd/system/fleet-containers-stop.service",
      "/etc/systemd/system/user@.service.d/harmony-fleet.conf",
      "/etc/systemd/user-generators/harmony-fleet",
      "/etc/systemd/user/fleet-containers-cleanup.service",
      "/etc/systemd/user/fleet-containers-start.service",
      "/etc/systemd/user/podman-restart.service.d/harmony-fleet.conf",
      "/etc/systemd/user/podman.service.d/harmony-fleet.conf",
      "/usr/lib/harmony-fleet/health-check.sh",
      "/usr/lib/harmony-fleet/stop-containers.sh",
    ]);
    assertMatch((await world.tree())["/etc/systemd/user-generators/harmony-fleet"] ?? "", /^755 /);
    assert((await world.orders()).includes("systemctl start fleet-containers-stop.service"));
    assertEquals([(await world.live(["--uninstall"])).code, await units()], [0, []]);
  }));

Deno.test("install.sh --root gives an image subordinate IDs, and leaves lingering and the socket to its boot", () =>
  InstallSandbox.use(async (world) => {
    const args = [...firstInstall(world, await world.release("1.0.0")), "--root", world.root];
    const atBoot = "/usr/lib/tmpfiles.d/harmony-fleet-podman.conf";
    await world.write(world.device("/etc/subuid"), "somebody:100000:65536");
    assertEquals((await world.run(args)).code, 0);
    assertFalse(atBoot in await world.tree());
    const { code, err } = await world.run([...args, "--podman"]);
    assertEquals(code, 0);
    assertMatch(err, /the image has no Podman: .*\n.*the image has no newuidmap: /);
    const tree = await world.tree();
    assertEquals(tree["/etc/subuid"], "644 somebody:100000:65536\nfleet-agent:165536:65536\n");
    assertEquals(tree["/etc/subgid"], "644 fleet-agent:100000:65536\n");
    assertStringIncludes(tree[atBoot] ?? "", "f /var/lib/systemd/linger/fleet-agent ");
    assertMatch(tree[atBoot] ?? "", /^L \S+\/sockets\.target\.wants\/podman\.socket /m);
    for (const name of ["podman", "newuidmap"]) await world.write(world.device(`/usr/bin/${name}`), "");
    for (const path of PODMAN_HELPERS) await world.write(world.device(path), "");
    const again = await world.run([...args, "--podman"]);
    assertEquals([again.err, again.out.endsWith("Nothing to change\n")], ["", true]);
    assertEquals((await world.run(["--root", world.root, "--uninstall"])).code, 0);
    assertFalse(atBoot in await world.tree());
    // As on a running system, having Podman is enough.
    assertEquals((await world.run(args)).code, 0);
    assert(atBoot in await world.tree());
  }));

Deno.test("install.sh does not enable a Podman unit that does not exist", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.addPodman({ restarts: false });
    const { code, err } = await world.live(firstInstall(world, release));
    assertEquals([code, err], [0, ""]);
    assertFalse((await world.orders()).some((order) => order.includes("enable podman-restart")));
    assertStringIncludes((await world.live(["--from", release])).out, "Nothing to change\n");
  }));

Deno.test("install.sh enables lingering itself when logind refuses", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    await world.addPodman();
    await world.tell("fail-loginctl", "");
    const { code, err } = await world.live(firstInstall(world, release));
    assertEquals([code, err], [0, ""]);
    assert((await world.orders()).includes("systemctl start user@0.service"));
    assert(Object.keys(await world.tree()).includes("/var/lib/systemd/linger/fleet-agent"));
    assertStringIncludes((await world.live(["--from", release])).out, "Nothing to change\n");
  }));
