import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import { agentConfig } from "../../../agent/config.ts";
import type { JoinFile } from "../../../contracts/membership/joining.ts";
import { updaterConfig } from "../../../updater/config.ts";
import { InstallSandbox } from "./install_sandbox.ts";

const FILE = {
  schema: 1,
  servers: ["tls://nats.example:4222", "tls://[2001:db8::1]:4222"],
  ca: "-----BEGIN CERTIFICATE-----\nab+/cd==\n-----END CERTIFICATE-----\n",
  fleetId: "f".repeat(32),
  token: `0123abcd.${"5".repeat(64)}`,
} satisfies JoinFile;
const TEXT = JSON.stringify(FILE, null, 2);
const CONFIG = "/etc/harmony-fleet";
const STATE = "/var/lib/harmony-fleet/agent";

async function joinOptions(world: InstallSandbox): Promise<string[]> {
  await world.write(world.path("join.json"), TEXT);
  return ["--from", await world.release("1.0.0"), "--join", world.path("join.json")];
}

/** Does what the agent does when it joins. */
async function join(world: InstallSandbox): Promise<void> {
  await world.write(world.device(`${STATE}/device-key`), "key");
  await world.write(world.device(`${STATE}/membership.json`), JSON.stringify({ fleetId: FILE.fleetId }));
  await Deno.remove(world.device(`${STATE}/join-token`));
}

Deno.test("--join says why a device is not in yet, and gives no token to one that has joined", () =>
  InstallSandbox.use(async (world) => {
    const options = await joinOptions(world);
    await world.tell("fleet-agent.service.says", "[nats] Cannot join yet: run 'fleetctl device approve a', waiting");
    const waiting = await world.live(options);
    assertEquals([waiting.code, waiting.err.includes("fleetctl device approve a")], [75, true], waiting.err);
    await world.tell("fleet-agent.service.says", "[nats] Cannot join: its token has expired");
    const refused = await world.live(options);
    assertEquals([refused.code, refused.err.includes("its token has expired")], [1, true], refused.err);

    await join(world);
    await world.tell("fleet-agent.service.says", "agent 1.0.0 is ready");
    const { code, out } = await world.live(options);
    assertEquals([code, out.includes("Nothing to change")], [0, true], out);
    await world.live(["--uninstall"]);
    assertEquals(Object.keys(await world.tree(world.device(STATE))), ["/device-key", "/membership.json"]);
  }));

Deno.test("--join --root makes an image without an identity, from the file however it was saved", () =>
  InstallSandbox.use(async (world) => {
    const options = ["--root", world.root, ...await joinOptions(world)];
    await world.write(world.device("/etc/machine-id"), `${"1".repeat(32)}\n`);
    await world.write(world.device("/var/lib/dbus/machine-id"), `${"1".repeat(32)}\n`);
    assertEquals((await world.run(options)).code, 0);
    const image = await world.tree();
    const document = (name: string) => JSON.parse(Deno.readTextFileSync(world.device(`${CONFIG}/${name}.json`)));
    const { join: fleet, nats } = agentConfig(document("agent"), "");
    assertEquals([fleet, nats], [{ fleetId: FILE.fleetId }, { servers: FILE.servers, caFile: `${CONFIG}/ca.pem` }]);
    assertEquals(updaterConfig(document("updater"), "").deviceId, undefined);
    assertEquals([image[`${CONFIG}/ca.pem`], image["/etc/machine-id"]], [`640 ${FILE.ca}`, "444 "]);
    assertEquals(Object.keys(image).filter((path) => image[path]?.includes(FILE.token)), [`${STATE}/join-token`]);
    assertEquals([image[STATE], image["/var/lib/dbus/machine-id"]], ["700 folder", undefined]);

    const escaped = TEXT.replace("+/", "\\u002B\\/").replaceAll("\n", "\r\n").replaceAll("  ", "\u00a0\t");
    await Deno.writeFile(world.path("join.json"), Buffer.from(`\ufeff${escaped}`, "utf16le"));
    assertStringIncludes((await world.run(options)).out, "Nothing to change");

    await join(world);
    assertStringIncludes((await world.run(options)).err, "all its copies would share one key");
  }));

Deno.test("--join names what is wrong with the file, and never shows the token", () =>
  InstallSandbox.use(async (world) => {
    const options = await joinOptions(world);
    const cases = {
      "straight quotes": TEXT.replaceAll('"', "\u201d"),
      "token: is missing or damaged": TEXT.slice(0, -10),
      "schema: must be 1": JSON.stringify({ ...FILE, schema: 10 }),
      "ca: is damaged": JSON.stringify({ ...FILE, ca: "" }),
      "servers: is missing": JSON.stringify({ ...FILE, servers: [] }),
      "servers: each must be a URL": JSON.stringify({ ...FILE, servers: ["nats.example"] }),
    };
    for (const [problem, text] of Object.entries(cases)) {
      await world.write(world.path("join.json"), text);
      const { code, err } = await world.live(options);
      assert(code === 1 && err.includes(problem) && !err.includes("5555"), `${problem}: ${err}`);
    }
    assertStringIncludes((await world.live([...options, "--device-id", "a"])).err, "cannot be combined");
  }));

Deno.test("apt on a joined device trusts the fleet's CA beside the public ones, for the fleet's repository alone", () =>
  InstallSandbox.use(async (world) => {
    const systemBundle = world.device("/etc/ssl/certs/ca-certificates.crt");
    await world.write(systemBundle, "public\n");
    await Deno.mkdir(world.device("/etc/apt"));
    await world.write(world.path("key"), "-----BEGIN PGP PUBLIC KEY BLOCK-----\n-----END PGP PUBLIC KEY BLOCK-----\n");
    const options = await joinOptions(world);
    const trustAfter = async (...args: string[]) => {
      const { code, err } = await world.run(["--root", world.root, "--from", world.path("release-1.0.0"), ...args]);
      assertEquals([code, err], [0, ""]);
      const files = await world.tree(world.device("/etc/apt"));
      return [files["/apt.conf.d/90harmony-fleet-ca"], files["/harmony-fleet-ca.pem"]];
    };
    const none = [undefined, undefined];
    const trusted = [
      '644 Acquire::https::nats.example::CaInfo "/etc/apt/harmony-fleet-ca.pem";\n',
      `644 public\n${FILE.ca}`,
    ];
    assertEquals(await trustAfter(...options), none);
    assertEquals(
      await trustAfter("--apt-repository=https://nats.example:8443/", "--apt-key", world.path("key")),
      trusted,
    );
    assertEquals(await Deno.readTextFile(systemBundle), "public\n");
    assertEquals(await trustAfter("--uninstall"), none);
    assertEquals(await trustAfter(), trusted);
    assertEquals(await trustAfter("--ca-file=none"), none);
  }));
