import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../contracts/deployments/entry_schema.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { agentConfig } from "../config.ts";
import { SupportProbe } from "./workload_support.ts";

Deno.test("the agent reports grants, the lowest port and missing packages as they change", async () => {
  const root = await Deno.makeTempDir();
  await using _ = { [Symbol.asyncDispose]: () => Deno.remove(root, { recursive: true }) };
  const write = async (path: string, text = "") => {
    await Deno.mkdir(dirname(root + path), { recursive: true });
    await Deno.writeTextFile(root + path, text);
  };
  const taken: number[] = [];
  let limit = 1_024;
  const probe = (version: string, podman = {}) =>
    new SupportProbe(
      agentConfig({ deviceId: "d", nats: { servers: ["nats://n"] }, root, podman: { enabled: true, ...podman } }, ""),
      { version: () => Promise.resolve(version), lacksMemoryController: () => Promise.resolve(false) },
      (port) => port >= limit && taken.push(port) > 0,
    );
  const [old, base] = [probe("4.3.1"), { enabled: true, schema: DESIRED_ENTRY_SCHEMA_NEWEST, windows: true }];
  assertEquals((await probe("5.4.2").read()).missingPackages, ["aardvark-dns", "nftables"]);
  await write("/usr/sbin/nft");
  assertEquals(await old.read(), {
    ...base,
    lowestPort: 1_024,
    missingPackages: ["aardvark-dns", "iptables"],
    missingFeatures: ["init"],
  });

  limit = 53;
  await write("/usr/libexec/podman/catatonit");
  await write("/usr/lib/podman/aardvark-dns");
  await write("/etc/harmony-fleet/allowed-devices", "\uFEFF/dev/ttyS*\r\n/etc\r\n");
  const granted = { ...base, allowedDevices: ["/dev/ttyS*"] };
  assertEquals(await probe("5.4.2").read(), { ...granted, lowestPort: 53 });
  assertEquals(await probe("4.3.1", { socket: "/other.sock" }).read(), granted);
  assertEquals((await old.read()).lowestPort, 53);
  taken.length = 0;
  assertEquals([(await old.read()).lowestPort, taken], [53, []]);
});

Deno.test("a slow Podman is asked for its version once, and its late answer is used", async () => {
  const root = await Deno.makeTempDir();
  await using _ = { [Symbol.asyncDispose]: () => Deno.remove(root) };
  const clock = new FakeClock();
  let asked = 0;
  const version = async (signal?: AbortSignal) => {
    asked++;
    await clock.sleep(10_000, signal);
    return "4.3.1";
  };
  const config = agentConfig({ deviceId: "d", nats: { servers: ["nats://n"] }, root, podman: { enabled: true } }, "");
  const probe = new SupportProbe(
    config,
    { version, lacksMemoryController: () => Promise.resolve(false) },
    () => false,
    clock,
  );
  const missingAfter = async (ms: number) => {
    const reading = probe.read();
    await clock.advance(ms);
    return (await reading).missingPackages;
  };
  assertEquals(await missingAfter(2_000), ["aardvark-dns"]);
  assertEquals(await missingAfter(8_000), ["aardvark-dns"]);
  assertEquals(await missingAfter(0), ["aardvark-dns", "iptables"]);
  assertEquals(asked, 1);
});

Deno.test("the agent reports what Podman 3 and a kernel without the memory controller lack, once Podman answers", async () => {
  const root = await Deno.makeTempDir();
  await using _ = { [Symbol.asyncDispose]: () => Deno.remove(root) };
  const config = agentConfig({ deviceId: "d", nats: { servers: ["nats://n"] }, root, podman: { enabled: true } }, "");
  let asked = 0;
  const lacksMemoryController = () => ++asked === 1 ? Promise.reject(new Error("away")) : Promise.resolve(true);
  const probe = new SupportProbe(
    config,
    { version: () => Promise.resolve("3.4.4"), lacksMemoryController },
    () => false,
  );
  assertEquals((await probe.read()).missingFeatures, ["init", "sharedNetwork"]);
  assertEquals((await probe.read()).missingFeatures, ["init", "limits.memoryMiB", "sharedNetwork"]);
  await probe.read();
  assertEquals(asked, 2);
});
