import { assertEquals } from "@std/assert";
import type { ServerMove } from "../../contracts/devices/server_move.ts";
import { NATS_SERVERS_MAX } from "../../lib/bus/nats_settings.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytes } from "../../testing/bytes.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { pure } from "../../testing/pure.ts";
import { AddressBook, afterMove, endpointsOf, NOTHING_ADOPTED } from "./address_book.ts";

const NATS = { servers: ["tls://first"], caFile: "/etc/ca.pem" };
const CONFIGURED = { ...NATS, authorities: [] };

function after(...moves: Partial<ServerMove>[]) {
  const whole = moves.map((move, index): ServerMove => ({ schema: 1, generation: index + 1, updatedAt: "", ...move }));
  return endpointsOf(NATS, whole.reduce(afterMove, NOTHING_ADOPTED));
}

pure("a move puts its addresses and CAs before all earlier ones", () => {
  assertEquals(after({ servers: ["tls://a"], authorities: ["A"] }, { servers: ["tls://b", "tls://a"] }), {
    servers: ["tls://b", "tls://a", "tls://first"],
    caFile: NATS.caFile,
    authorities: ["A"],
  });
});

pure("a withdrawal drops only what its move replaces, and a later move does not bring it back", () => {
  const both = { servers: ["tls://a"], authorities: ["A"] };
  assertEquals(after(both, { servers: ["tls://b"], withdraw: true }, { servers: ["tls://c"] }), {
    servers: ["tls://c", "tls://b"],
    caFile: NATS.caFile,
    authorities: ["A"],
  });
  assertEquals(after(both, { authorities: ["B"], withdraw: true }), {
    servers: ["tls://a", "tls://first"],
    caFile: undefined,
    authorities: ["B"],
  });
});

pure("a device keeps the newest addresses when moves outnumber what a connection takes", () => {
  const { servers } = after(...Array.from({ length: 20 }, (_, index) => ({ servers: [`tls://n${index}`] })));
  assertEquals([servers.length, servers[0]], [NATS_SERVERS_MAX, "tls://n19"]);
});

Deno.test("what was adopted lasts until root names other servers", async () => {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/state", 0o750);
  const open = (servers: string[]) => AddressBook.open(fs, "/state", { ...NATS, servers }, silentLogger);
  await (await open(NATS.servers)).save({
    ...NOTHING_ADOPTED,
    generation: 5,
    servers: ["tls://a"],
    keepsServers: false,
  });
  assertEquals((await open(NATS.servers)).endpoints.servers, ["tls://a"]);
  assertEquals((await open(["tls://other"])).adopted, NOTHING_ADOPTED);
});

Deno.test("an agent with a damaged address book uses its configuration", async () => {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/state", 0o750);
  await replaceFile(fs, "/state/servers.json", bytes('{"generation":'), { mode: 0o640 });
  assertEquals((await AddressBook.open(fs, "/state", NATS, silentLogger)).endpoints, CONFIGURED);
});

Deno.test("a withdrawn CA file is trusted again once root has changed it, and the rest stays adopted", async () => {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/state", 0o750);
  const nats = { ...NATS, caFile: "/state/ca.pem" };
  const open = () => AddressBook.open(fs, "/state", nats, silentLogger);
  await replaceFile(fs, nats.caFile, bytes("old"), { mode: 0o640 });
  const pem = "-----BEGIN CERTIFICATE-----\nA\n-----END CERTIFICATE-----\n";
  await (await open()).save({
    generation: 5,
    servers: ["tls://a"],
    authorities: [pem],
    keepsServers: false,
    keepsCaFile: false,
  });
  assertEquals((await open()).endpoints, { servers: ["tls://a"], caFile: undefined, authorities: [pem] });
  await replaceFile(fs, nats.caFile, bytes("new"), { mode: 0o640 });
  assertEquals((await open()).endpoints, { servers: ["tls://a"], caFile: nats.caFile, authorities: [pem] });
});
