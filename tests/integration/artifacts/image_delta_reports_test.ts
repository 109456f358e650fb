/** What `fleetctl image push-deltas` does with strict registries, and what it says about large deltas. */
import { assert, assertEquals, assertLess, assertMatch, assertNotMatch, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { gzipSync } from "node:zlib";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { OCI_EMPTY_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import type { UpdateCost } from "../../../fleetctl/images/publish_deltas.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { fleetctl } from "../../../testing/fleetctl/run_command.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { evolvingLayers, layerOf, writeFiles } from "../../../testing/samples/layer_samples.ts";
import { UploadRegistry } from "../../../testing/servers/artifacts/scripted_registry.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { withArtifactWorld } from "./installing_device.ts";

/** A registry in memory, in which the tags 1, 2 and so on name images of one layer each. */
interface DeltaWorld {
  readonly registry: UploadRegistry;
  push(options: string, tempDir?: string): Promise<{ code: number; err: string; updates: UpdateCost[] }>;
}

function storeImage(registry: UploadRegistry, tag: string, layer: Uint8Array): void {
  const store = (mediaType: string, bytes: Uint8Array) => {
    const digest = `sha256:${sha256Hex(bytes)}`;
    registry.stored.set(digest, new Uint8Array(bytes));
    return { mediaType: `application/vnd.oci.image.${mediaType}`, digest, size: bytes.length };
  };
  const rootfs = { diff_ids: [`sha256:${sha256Hex(layer)}`] };
  const config = store("config.v1+json", bytesOf({ architecture: "amd64", rootfs }));
  registry.stored.set(tag, new Uint8Array(bytesOf({ config, layers: [store("layer.v1.tar+gzip", gzipSync(layer))] })));
}

/** `push` publishes deltas for the last of the images. */
function withImages(layers: readonly Uint8Array[], test: (world: DeltaWorld) => Promise<void>): Promise<void> {
  return withArtifactWorld(async ({ authority, caFile }) => {
    const registry = new UploadRegistry();
    for (const [index, layer] of layers.entries()) storeImage(registry, `${index + 1}`, layer);
    const listen = { hostname: "127.0.0.1", port: 0, ...await authority.issue(), onListen: () => {} };
    await using server = Deno.serve(listen, (request) => registry.answer(request));
    const command =
      `image push-deltas 127.0.0.1:${server.addr.port}/agent:${layers.length} --registry-ca-file ${caFile}`;
    const push = async (options: string, tempDir?: string) => {
      const environment = (name: string) => name === "TMPDIR" ? tempDir : undefined;
      const { code, err, out } = await fleetctl(`${command} -o json ${options}`, { environment });
      return { code, err, updates: code === EXIT.ok ? JSON.parse(out).updates : [] };
    };
    await test({ registry, push });
  });
}

/** Publishes the delta between two layers, and returns what the command says about it. */
async function reportFor(...layers: Uint8Array[]): Promise<string> {
  let report = "";
  await withImages(layers, async ({ push }) => {
    const { code, err } = await push("--from 1");
    assertEquals(code, EXIT.ok, err);
    report = err;
  });
  return report;
}

/** Two layers of a user's home folder, with 20 files of which each gains a byte. */
async function homeLayers(folderMode: string, fileMode: string, homeMode = "755"): Promise<Uint8Array[]> {
  await using temp = await tempFolder();
  const contents = Array.from({ length: 20 }, () => randomBytes(5_000));
  const script =
    `chmod ${fileMode} home/app/*; chmod ${homeMode} home; chmod ${folderMode} home/app; tar --owner=1000 -cf layer home`;
  const layers: Uint8Array[] = [];
  for (const start of ["", "x"]) {
    const files = contents.map((content, index) => [`home/app/${index}`, Buffer.concat([Buffer.from(start), content])]);
    await writeFiles(temp.dir, Object.fromEntries(files));
    await runProgram("sh", ["-ec", script], { cwd: temp.dir });
    layers.push(await Deno.readFile(`${temp.dir}/layer`));
  }
  return layers;
}

/** An ELF file of random bytes, with a table of empty sections that have these names and flags. */
function elfProgram(flagsByName: Record<string, number>): Uint8Array {
  const sections = Object.entries({ ".shstrtab": 0, ...flagsByName });
  const names = Buffer.from(sections.map(([name]) => `${name}\0`).join(""));
  const header = Buffer.alloc(64);
  const table = Buffer.alloc(64 * sections.length);
  header.write("\x7fELF\x02\x01");
  header.writeUInt32LE(header.length, 40);
  header.writeUInt16LE(sections.length, 60);
  table.writeUInt32LE(header.length + table.length, 24);
  for (const [index, [name, flags]] of sections.entries()) {
    table.writeUInt32LE(names.indexOf(name), 64 * index);
    table.writeUInt32LE(flags, 64 * index + 8);
  }
  return Buffer.concat([header, table, names, randomBytes(20_000)]);
}

Deno.test("deltas are published to a registry that takes only the types that GitLab knows", async () =>
  withImages(await evolvingLayers("app", 2, 100_000, 100), async ({ push, registry }) => {
    registry.rules = { knownTypes: [OCI_EMPTY_TYPE, "application/vnd.unknown.config.v1+json"] };
    const { code, err, updates } = await push("--from 1");
    assertEquals([code, updates[0]?.deltas, updates[0]?.costlyLayers], [EXIT.ok, 1, []], err);
  }));

Deno.test("the other deltas are published if a --from has lost its tag, or an index its image", async () =>
  withImages(await evolvingLayers("app", 2, 100_000, 100), async ({ push, registry }) => {
    const platform = { os: "linux", architecture: "amd64" };
    const gone = { mediaType: "application/json", digest: `sha256:${"0".repeat(64)}`, size: 2, platform };
    registry.stored.set("hollow", new Uint8Array(bytesOf({ manifests: [gone] })));
    const { code, err, updates } = await push("--from gone --from 1 --from hollow");
    assertEquals([code, updates.map(({ deltas }) => deltas)], [EXIT.ok, [1]], err);
    assertMatch(
      err,
      /warning: the registry does not have \S+:gone.*\n.*warning: the registry does not have \S+:hollow/,
    );
    assert([...registry.stored.keys()].some((tag) => tag.startsWith("delta-")));
  }));

Deno.test("without any --from, the command fails unless that is allowed, and says that deploying is safe", async () =>
  withImages(await evolvingLayers("app", 1, 1_000, 0), async ({ push }) => {
    const { code, err } = await push("--from gone");
    assertEquals(code, EXIT.artifactRefused);
    assertMatch(err, /you can still deploy, and devices will pull the whole image; .* --allow-missing-from/);
    const allowed = await push("--from gone --allow-missing-from");
    assertEquals([allowed.code, allowed.updates], [EXIT.ok, []]);
  }));

Deno.test("a TMPDIR that is a file is named", async () =>
  withImages(await evolvingLayers("app", 2, 1_000, 1), async ({ push }) => {
    await using temp = await tempFolder();
    await Deno.writeTextFile(`${temp.dir}/file`, "");
    const { code, err } = await push("--from 1", `${temp.dir}/file`);
    assertEquals(code, EXIT.usage);
    assertStringIncludes(err, `the temporary folder ${temp.dir}/file: it is not a folder`);
  }));

Deno.test("a registry with plain HTTP is told to use HTTPS, and only a refused certificate leads to the CA option", () =>
  withArtifactWorld(async ({ authority }) => {
    const listen = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
    await using plain = Deno.serve(listen, () => new Response());
    await using untrusted = Deno.serve({ ...listen, ...await authority.issue() }, () => new Response());
    const pushTo = (port: number) => fleetctl(`image push-deltas 127.0.0.1:${port}/web:2 --from 1`);
    const [http, https] = await Promise.all([pushTo(plain.addr.port), pushTo(untrusted.addr.port)]);
    assertEquals([http.code, https.code], [EXIT.unreachable, EXIT.unreachable]);
    assertStringIncludes(http.err, "must use HTTPS");
    assertNotMatch(http.err, /--registry-ca-file/);
    assertStringIncludes(https.err, "--registry-ca-file");
  }));

Deno.test("a --from as the table shortens it is refused with the forms that work", () =>
  withImages([], async ({ push }) => {
    for (const from of ["agent:1", "agent@sha256:0123456789ab"]) {
      const { code, err } = await push(`--from ${from}`);
      assertEquals(code, EXIT.usage);
      assertStringIncludes(err, `--from is ${from}; give the tag or digest alone, or the full name, as in 127.0.0.1:`);
    }
  }));

Deno.test("with immutable tags, a repeat succeeds, and another --from fails with the cure", async () =>
  withImages(await evolvingLayers("app", 3, 100_000, 100), async ({ push, registry }) => {
    registry.rules = { immutableTagStatus: 400 };
    assertEquals([(await push("--from 2")).code, (await push("--from 2")).code], [EXIT.ok, EXIT.ok]);
    for (const [immutableTagStatus, exitCode] of [[400, EXIT.artifactRefused], [403, EXIT.refused]] as const) {
      registry.rules = { immutableTagStatus };
      const { code, err } = await push("--from 2 --from 1");
      assertEquals(code, exitCode);
      assertMatch(err, /replace the tag delta-\w{64}; if tags are immutable, exempt delta-\*/);
    }
  }));

Deno.test("a private folder or file is named, and its cure makes the delta small", async () => {
  const closed = await reportFor(...await homeLayers("700", "644"));
  assertStringIncludes(closed, "has no delta, because the older image has no similar files that devices can read");
  assertEquals(
    closed.match(/about 4.9 KiB: \/home\/app\/\d+ \(devices cannot read the older file\)/g)?.length,
    5,
    closed,
  );
  assertMatch(closed, /cannot read the folder \/home\/app \(mode 700\).* 'chmod 711'/);
  assertMatch(
    await reportFor(...await homeLayers("711", "600")),
    /such as \/home\/app\/\d+ \(mode 600\).* 'chmod a\+r'/,
  );
  assertNotMatch(await reportFor(...await homeLayers("711", "644")), /the layer/);
});

Deno.test("private folders and the private files in them get their cures at once", async () => {
  assertMatch(
    await reportFor(...await homeLayers("700", "600")),
    /the folder \/home\/app \(mode 700\) and private files .* 'chmod 711' on that folder and 'chmod a\+r' on those files/,
  );
  const nested = await reportFor(...await homeLayers("700", "644", "750"));
  assertMatch(
    nested,
    /the folder \/home \(mode 750\) and private folders such as \/home\/app .* on those folders before/,
  );
  assertNotMatch(nested, /a\+r/);
});

Deno.test("a large delta's files are listed by cost, and a repeat says the same", async () => {
  const text = randomBytes(60_000).toString("hex");
  const [kept, edited] = [randomBytes(200_000), randomBytes(50_000)];
  const old = await layerOf({ kept, edited, "lib-1.gz": gzipSync(text) });
  const layer = await layerOf({
    kept,
    "edited": Buffer.concat([edited, randomBytes(10_000)]),
    "lib-2.gz": gzipSync(text.replaceAll("00", "")),
    "added": randomBytes(20_000),
  });
  await withImages([old, layer], async ({ push }) => {
    const { err, updates } = await push("--from 1");
    const files = updates[0]?.costlyLayers[0]?.files ?? [];
    const listed = files.map(({ cause, name }) => `${name} ${cause}`);
    assertEquals(listed, ["lib-2.gz compressed-archive", "added new", "edited changed"]);
    assertLess(Math.abs((files[2]?.costBytes ?? 0) - 10_000), 500);
    assertMatch(
      err,
      /From agent:1 on amd64, the layer \w{12} of .* has a large delta of .* These files cost the most:/,
    );
    assertStringIncludes(err, "/added (no similar file in the closest older layer)");
    assertStringIncludes(err, "Unpack archives in the image");
    assertEquals((await push("--from 1")).updates, updates);
  });
});

Deno.test("a delta that consists mostly of the archive's headers says so", async () => {
  const files = Object.fromEntries(Array.from({ length: 500 }, () => [crypto.randomUUID(), randomBytes(100)]));
  const report = await reportFor(await layerOf(files), await layerOf({ ...files, added: randomBytes(10) }));
  assertMatch(report, /has a large delta of .* The names and times of its many files cost the most/);
});

Deno.test("the headers are not blamed for a layer that is barely too small to gain from a delta", async () => {
  const old = randomBytes(3_000);
  const report = await reportFor(
    await layerOf({ app: old }),
    await layerOf({ app: Buffer.concat([old, randomBytes(1_500)]) }),
  );
  assertMatch(report, /would save little\. These files cost the most:\n.*about 1\.5 KiB: \/app \(changed\)/);
});

Deno.test("a small layer and a file that only begins like a program get no false cure", async () => {
  const small = await reportFor(...await evolvingLayers("app", 2, 1_000, 1));
  assertStringIncludes(small, "has no delta, because it is too small to gain from one.\n");
  const program = () => layerOf({ app: Buffer.concat([Buffer.from("\x7fELF\x02\x01"), randomBytes(20_000)]) });
  assertMatch(
    await reportFor(await program(), await program()),
    /would save little.*\n.*\/app \(changed\)\n$/,
  );
});

Deno.test("Go's compressed debug data is named with its cure, and that of other programs is not", async () => {
  const SHF_COMPRESSED = 0x800;
  const reportWith = async (flags: Record<string, number>) =>
    await reportFor(await layerOf({ server: elfProgram(flags) }), await layerOf({ server: elfProgram(flags) }));
  const named = /\/server \(has Go's compressed debug data\)\n.*-ldflags=-compressdwarf=false/;
  assertMatch(await reportWith({ ".go.buildinfo": 3, ".debug_info": SHF_COMPRESSED }), named);
  assertMatch(await reportWith({ ".go.buildinfo": 3, ".zdebug_info": 0 }), named);
  assertMatch(await reportWith({ ".go.buildinfo": 3, ".debug_info": 0 }), /\/server \(changed\)/);
  assertMatch(await reportWith({ ".debug_info": SHF_COMPRESSED }), /\/server \(changed\)/);
});
