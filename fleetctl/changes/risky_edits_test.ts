import { assertEquals, assertStringIncludes } from "@std/assert";
import type { Volume, WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { packFiles } from "../../lib/packed_files.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../errors.ts";

type Fields = Partial<WorkloadContainer>;

const checkout = { files: [{ target: "/a", content: "" }] };
const PLAIN: Volume = { type: "named", source: "data", target: "/data" };
const COPY: Fields = { files: [{ target: "/data/a", content: "" }] };
const FOLDER: Fields = { volumes: [{ ...PLAIN, checkout }] };
const FILE: Fields = { volumes: [{ ...PLAIN, target: "/data/a", file: "/a", checkout }] };
const FOLDER_FOR_FILE: Fields = { volumes: [{ type: "named", source: "folder", target: "/data/a", checkout: {} }] };
const VARIABLE: Fields = { env: { KEY: "sesame" } };
const SECRET: Fields = { secrets: [{ name: "door", env: "KEY" }] };

function specOf(fields: Fields) {
  const containers = [{ name: "web", image: "registry.example/web:1", ...fields }];
  return { allowedGroups: ["edge"], targetSelector: {}, podmanV0: { containers } };
}

/** A fleet with one target for each entry schema, and a device of another group that is too old for everything. */
async function fleetWith(stored: Fields | undefined, schemas = [7]): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const status = (schema: number) => ({ ...sampleDeviceStatus(), workloads: { enabled: true, schema } });
  for (const schema of schemas) await fleet.device(`d${schema}`, ["edge"], status(schema));
  await fleet.device("other", ["lab"], status(1));
  if (stored !== undefined) await fleet.deployment("shop", specOf(stored));
  return fleet;
}

async function apply(fleet: MemoryFleet, fields: Fields, flags = "", world: Parameters<typeof runLine>[2] = {}) {
  const manifest = {
    apiVersion: API_VERSION,
    kind: "FleetDeployment",
    metadata: { name: "shop" },
    spec: specOf(fields),
  };
  const readInput = () => Promise.resolve(new TextEncoder().encode(JSON.stringify(manifest)));
  const result = await runLine(fleet, `apply -f - ${flags}`, { readInput, ...world });
  return { ...result, warnings: result.err.match(/(?<=warning: fleetdeployment\/shop: ).*/gm) ?? [] };
}

Deno.test("apply names a risky edit as its dry run does, and needs --yes for it once", async () => {
  const packed = { packedFiles: packFiles(COPY.files ?? []) };
  const cases: [stored: Fields, wanted: Fields, warning: string, schemas?: number[]][] = [
    [COPY, FOLDER, "web: the checkout data replaces 1 copied file (/data/a), so any edits to a copy are lost", [6]],
    [FILE, FOLDER_FOR_FILE, "web: the file /data/a becomes a folder"],
    [FILE, { ...FOLDER_FOR_FILE, name: "app" }, "app: the file /data/a becomes a folder"],
    [COPY, FOLDER_FOR_FILE, "web: the file /data/a becomes a folder"],
    [packed, FILE, "replaces 1 copied file (/data/a)"],
    [COPY, FILE, "too old for a writable file (/data/a) on 2 targets (d5, d6)", [5, 6, 7]],
    [{ volumes: [PLAIN] }, FOLDER, "too old for a checkout (/data) on 1 target (d5)", [5, 6]],
    [VARIABLE, SECRET, "KEY becomes a secret, but secret door is not set for 1 target (d7)"],
    [SECRET, { env: { KEY: "" } }, "the secret door becomes the empty variable KEY"],
    [SECRET, { env: { KEY: "postgres://app:@db/shop" } }, "the secret door becomes the plain variable KEY"],
    [SECRET, VARIABLE, "the secret door becomes the plain variable KEY"],
  ];
  for (const [stored, wanted, warning, schemas] of cases) {
    const fleet = await fleetWith(stored, schemas);
    const refused = await apply(fleet, wanted);
    assertEquals([refused.code, refused.out], [EXIT.usage, ""], warning);
    assertStringIncludes(refused.warnings.join("\n"), warning);
    assertStringIncludes(refused.err, "or pass --yes");
    assertEquals(refused.err.includes("sesame"), false);
    for (const flag of ["--dry-run", "--yes"]) {
      const { code, warnings } = await apply(fleet, wanted, flag);
      assertEquals([code, warnings], [EXIT.ok, refused.warnings]);
    }
    const next = await apply(fleet, { ...wanted, image: "registry.example/web:2" });
    assertEquals([next.code, next.warnings], [EXIT.ok, []]);
  }
});

Deno.test("apply needs no --yes for a new deployment, or for an edit that loses nothing", async () => {
  const cases: [stored: Fields | undefined, wanted: Fields][] = [
    [undefined, { ...FILE, ...SECRET }],
    [{ volumes: [PLAIN] }, FOLDER],
    [COPY, { ...COPY, ...FOLDER }],
    [{ ...COPY, ...FOLDER }, FOLDER],
    [{ files: [{ target: "/database", content: "" }] }, FOLDER],
    [{}, SECRET],
    [VARIABLE, { env: { KEY: "" } }],
  ];
  for (const [stored, wanted] of cases) {
    const { code, warnings } = await apply(await fleetWith(stored), wanted);
    assertEquals([code, warnings], [EXIT.ok, []]);
  }
});

Deno.test("apply warns that a copy hides the edits of a writable file, and later that they come back", async () => {
  for (const name of ["web", "app"]) {
    const fleet = await fleetWith(FILE);
    const hidden = await apply(fleet, { ...COPY, name });
    assertEquals([hidden.code, hidden.warnings], [EXIT.ok, [
      `${name}: the writable file /data/a becomes a copy of the shipped file, which hides the devices' edits; they ` +
      "stay in the volume data; to keep using them, mount the file without :ro",
    ]]);
    assertEquals((await apply(fleet, { ...FILE, name }, "--yes")).warnings, [
      `${name}: the checkout data replaces 1 copied file (/data/a), so any edits to a copy are lost, unless you fetch ` +
      "them first with 'fleetctl exec'; a device that has had this checkout before gets its edits from then back, " +
      "unless the shipped file has changed",
    ]);
  }
});

Deno.test("apply counts the targets that are too old for a new writable file, and names :ro", async () => {
  for (const stored of [undefined, {}]) {
    const { code, warnings } = await apply(await fleetWith(stored, [6, 7]), FILE);
    assertEquals([code, warnings], [EXIT.ok, [
      "the agent is too old for a writable file (/data/a) on 1 target (d6), which will not get this version; upgrade " +
      "the agents, or mount each file with :ro",
    ]]);
  }
});

Deno.test("apply only warns if a secret's variable is removed", async () => {
  const { code, err } = await apply(await fleetWith(SECRET), {});
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "KEY no longer comes from the secret door");
});

Deno.test("apply warns once if a variable gets another secret that is not set, also in a renamed container", async () => {
  for (const name of ["web", "app"]) {
    const fleet = await fleetWith(SECRET);
    const wanted = { name, secrets: [{ name: "gate", env: "KEY" }] };
    for (const flag of ["--dry-run", ""]) {
      const { code, warnings } = await apply(fleet, wanted, flag);
      assertEquals([code, warnings.length], [EXIT.ok, 1]);
      assertStringIncludes(warnings.join(), "secret gate is not set for 1 target (d7)");
    }
    assertEquals((await apply(fleet, wanted)).warnings, []);
  }
});

Deno.test("a variable may become a secret that is set", async () => {
  const fleet = await fleetWith(VARIABLE);
  const readInput = () => Promise.resolve(new TextEncoder().encode("sesame"));
  assertEquals((await runLine(fleet, "secret set door --group edge --from-file key", { readInput })).code, EXIT.ok);
  const { code, warnings } = await apply(fleet, SECRET);
  assertEquals([code, warnings], [EXIT.ok, []]);
});

Deno.test("apply asks a login that cannot read secrets to check a variable's new secret", async () => {
  const fleet = await fleetWith(VARIABLE);
  const list = () => Promise.reject(new FleetError("Cannot list secrets", { code: "E_BUS_AUTH" }));
  const secrets = Object.assign(Object.create(fleet.access.secrets), { list });
  const openFleet = () => Promise.resolve({ ...fleet.access, secrets, close: () => Promise.resolve() });
  const { code, err } = await apply(fleet, SECRET, "", { openFleet });
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "check that door is set");
});

Deno.test("on a terminal, apply asks before a risky edit, and stores it only after a yes", async () => {
  for (const answer of [false, true]) {
    const fleet = await fleetWith(COPY);
    const terminal = Object.assign(new MemoryTerminal(), { answer });
    await apply(fleet, FOLDER, "", { terminal });
    assertEquals(terminal.questions, ["Apply fleetdeployment/shop, although copied files become a checkout?"]);
    const [stored] = await fleet.store.list("FleetDeployment");
    assertEquals(stored?.spec.podmanV0, specOf(answer ? FOLDER : COPY).podmanV0);
  }
});
