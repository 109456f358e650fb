import { assertEquals } from "@std/assert";
import { agentConfig } from "../../config.ts";
import { exposedBinds } from "./exposed_binds.ts";

Deno.test("exposedBinds() resolves symlinks on both sides", async () => {
  const directory = await Deno.realPath(await Deno.makeTempDir({ prefix: "binds-" }));
  const at = (path: string) => `${directory}/${path}`;
  try {
    for (const folder of ["device/etc", "data/fleet", "data/shop"]) await Deno.mkdir(at(folder), { recursive: true });
    // The configuration is kept on another disk, and someone has made a link to it.
    await Deno.symlink(at("data/fleet"), at("device/etc/harmony-fleet"));
    await Deno.symlink(at("device/etc"), at("data/shop/settings"));
    await Deno.writeTextFile(at("data/password"), "", { mode: 0o600 });
    const exposed = exposedBinds(agentConfig({
      deviceId: "device-1",
      root: at("device"),
      nats: { servers: ["nats://127.0.0.1"], user: "device-1", passwordFile: at("data/password") },
      podman: { enabled: true, socket: at("podman/podman.sock") },
    }, ""));
    const configuration = at("device/etc/harmony-fleet");
    assertEquals(await exposed(at("data/fleet")), configuration);
    assertEquals(await exposed(at("data/shop/settings")), configuration);
    assertEquals(await exposed(at("device/etc/harmony-fleet/agent.json")), configuration);
    assertEquals(await exposed(at("data/password")), at("data/password"));
    assertEquals(await exposed(at("podman")), at("podman/podman.sock"));
    assertEquals(await exposed("/run/user/1000"), "/run/user");
    for (const good of ["data/shop", "nothing/there"]) assertEquals(await exposed(at(good)), undefined, good);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("exposedBinds() protects the key for an issuer, wherever it is kept", async () => {
  const keyFile = "/no-such-disk/keys/device.json";
  const exposed = exposedBinds(agentConfig({
    deviceId: "device-1",
    nats: { servers: ["tls://nats.example"] },
    identity: { issuer: "https://issuer.example", projectId: "1", keyFile },
  }, ""));
  assertEquals(await exposed("/no-such-disk/keys"), keyFile);
  assertEquals(await exposed("/no-such-disk/shop"), undefined);
});
