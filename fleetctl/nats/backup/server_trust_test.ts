import { assertEquals } from "@std/assert";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { certify, generatePrivateKey } from "../folder/certificates.ts";
import { judgeTrust, type SavedTrust } from "./server_trust.ts";

async function generated() {
  const key = generatePrivateKey();
  const server = { names: ["fleet.example"], key: generatePrivateKey() };
  return { ca: await certify(key, Date.now()), cert: await certify(key, Date.now(), server) };
}

async function own() {
  const authority = await createTestAuthority();
  return { ca: authority.caCert, cert: (await authority.issue()).cert };
}

const [FIRST, OTHER, OWN] = [await generated(), await generated(), await own()];

/** The verdicts on a server with the backup's generated CA, with another generated CA, and with its own certificate. */
const verdicts = (saved: Partial<SavedTrust>) =>
  Promise.all(
    [FIRST, OTHER, OWN].map(({ cert }) =>
      judgeTrust(cert, { installed: FIRST.ca, served: FIRST.cert, move: {}, ...saved })
    ),
  );

Deno.test("devices certainly distrust only another generated CA", async () => {
  assertEquals(await verdicts({}), ["trusted", "distrusted", "unknown"]);
  assertEquals(await verdicts({ installed: FIRST.ca + OWN.ca, served: OWN.cert }), [
    "trusted",
    "distrusted",
    "trusted",
  ]);
});

Deno.test("devices trust the CA of a move, and after a finished move only that CA", async () => {
  assertEquals(await verdicts({ move: { authorities: [OTHER.ca] } }), ["trusted", "trusted", "unknown"]);
  const move = { authorities: [OWN.ca], withdraw: true };
  assertEquals(await verdicts({ move, served: OWN.cert }), ["distrusted", "distrusted", "trusted"]);
  assertEquals(await verdicts({ move }), ["trusted", "distrusted", "trusted"], "the server never took the new CA");
});

Deno.test("nothing is refused if the backup may hide a move", async () => {
  assertEquals(await verdicts({ move: undefined }), ["trusted", "unknown", "unknown"]);
  assertEquals(await verdicts({ move: undefined, served: OWN.cert }), ["unknown", "unknown", "unknown"]);
});
