import { assertEquals } from "@std/assert";
import { authorityDigest, type ServerMove } from "../../../contracts/devices/server_move.ts";
import { pure } from "../../../testing/pure.ts";
import { INSTALLED_TRUST, trustOf } from "./device_trust.ts";

const [A, B] = [authorityDigest("A"), authorityDigest("B")];
const MOVE: ServerMove = { schema: 1, generation: 7, authorities: ["B"], updatedAt: "" };
const MOVED = { serverMove: 7, serverTrust: { caFile: true, authorities: [B, A] } };

pure("a device that has never moved trusts the file that it was installed with", () => {
  for (const device of ["never reported", "waits for approval", {}, { serverMove: 0 }] as const) {
    assertEquals(trustOf(device, MOVE), INSTALLED_TRUST);
  }
});

pure("a device's report counts even if its move was canceled, or undone by a restore", () => {
  for (const move of [MOVE, undefined, { ...MOVE, generation: 3 }]) {
    assertEquals(trustOf(MOVED, move), MOVED.serverTrust);
  }
});

pure("an agent that reports only its move is not known to trust any CA", () => {
  assertEquals(trustOf({ serverMove: 7 }, MOVE), { caFile: false, authorities: [] });
});

pure("a withdrawal of CAs counts before a device has followed it, and one of addresses changes nothing", () => {
  const withdrawal = { ...MOVE, generation: 8, withdraw: true };
  assertEquals(trustOf(MOVED, withdrawal), { caFile: false, authorities: [B] });
  const { authorities: _, ...ofAddresses } = { ...withdrawal, servers: ["tls://new"] };
  assertEquals(trustOf(MOVED, ofAddresses), MOVED.serverTrust);
});
