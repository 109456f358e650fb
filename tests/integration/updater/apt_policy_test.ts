/** What the real apt does with phased updates, failing sources and spare kernels. apt only refreshes and simulates. */
import { assert, assertEquals } from "@std/assert";
import { createHash } from "node:crypto";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { unusedCommand } from "../../../updater/system_upgrade/apt/apt_commands.ts";
import { parseSimulation } from "../../../updater/system_upgrade/apt/parse_output.ts";
import { packageManagerIn, runIn, testWithApt } from "./temporary_apt.ts";

const NEVER = new AbortController().signal;
const PUBLISHED = "Sat, 01 Jan 2022 00:00:00 GMT";

function installed(name: string, version = "1", wanted = "install"): string {
  return `Package: ${name}\nVersion: ${version}\nArchitecture: all\nStatus: ${wanted} ok installed\n\n`;
}

function offered(name: string, field = "Priority: optional"): string {
  return `Package: ${name}\nVersion: 2\nArchitecture: all\nFilename: ${name}.deb\nSize: 1\n${field}\n\n`;
}

/** Answers a request to a flat repository that has this package list. */
function serveRepository(request: Request, list: string): Response {
  const release = `Date: ${PUBLISHED}\nSHA256:\n ${
    createHash("sha256").update(list).digest("hex")
  } ${list.length} Packages\n`;
  if (request.url.endsWith("/Packages")) return new Response(list);
  if (!request.url.endsWith("/Release")) return new Response("missing", { status: 404 });
  if (request.headers.has("if-modified-since")) return new Response(null, { status: 304 });
  return new Response(release, { headers: { "last-modified": PUBLISHED } });
}

/** A system with dpkg's `status`, and a source for each package list. `faults` makes a source answer with an error. */
async function startSystem(status: string, lists: Readonly<Record<string, string>>) {
  const folder = await Deno.makeTempDir({ prefix: "apt-policy-" });
  const faults = new Map<string, number>();
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const [, source = ""] = new URL(request.url).pathname.split("/");
    const fault = faults.get(source);
    return fault === undefined ? serveRepository(request, lists[source] ?? "") : new Response("no", { status: fault });
  });
  const url = `http://127.0.0.1:${server.addr.port}`;
  for (const name of ["etc/apt/sources.list.d", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"]) {
    await Deno.mkdir(`${folder}/${name}`, { recursive: true });
  }
  const write = (name: string, text: string) => Deno.writeTextFile(`${folder}/${name}`, text, { append: true });
  await write("status", status);
  await write("apt.conf", `Dir "${folder}/"; Dir::State::status "${folder}/status"; Acquire::Retries::Delay "false";`);
  for (const name of Object.keys(lists)) await write("etc/apt/sources.list", `deb [trusted=yes] ${url}/${name} ./\n`);
  const packages = packageManagerIn(folder, new MemoryFileSystem());
  return {
    folder,
    faults,
    url,
    write,
    async refresh() {
      const result = await packages.refresh(NEVER);
      return result.ok ? result.value : result.failure.reason;
    },
    async plan(isPartial = false) {
      const result = await packages.simulate(NEVER, { isPartial });
      assert(result.ok, JSON.stringify(result));
      const { upgraded, kept, keptCount } = result.value.plan;
      return { upgraded: upgraded.map(({ name }) => name), kept, keptCount };
    },
    async [Symbol.asyncDispose]() {
      await server.shutdown();
      await Deno.remove(folder, { recursive: true });
    },
  };
}

testWithApt("phased updates are left out whatever apt.conf says, and do not count as kept back", async () => {
  const status = ["halted", "nearly", "dependent", "plain"].map((name) => installed(name)).join("");
  const main = offered("halted", "Phased-Update-Percentage: 0") + offered("nearly", "Phased-Update-Percentage: 99") +
    offered("dependent", "Depends: halted (= 2)") + offered("plain") + offered("held");
  await using system = await startSystem(status + installed("held", "1", "hold"), { main });
  await system.write("apt.conf", 'APT::Get::Always-Include-Phased-Updates "true";');
  assertEquals(await system.refresh(), {});
  for (const isPartial of [false, true]) {
    assertEquals(await system.plan(isPartial), { upgraded: ["plain"], kept: ["held"], keptCount: 1 });
  }
});

for (const status of [401, 402, 403, 503]) {
  testWithApt(`a source that answers ${status} is skipped until it works again, unless all sources fail`, async () => {
    const lists = { main: offered("app"), vendor: offered("tool") };
    await using system = await startSystem(installed("app") + installed("tool"), lists);
    const hasUnreachableSource = status === 503;
    const skipped = (name: string) => ({
      skippedSources: [`${system.url}/${name} (${hasUnreachableSource ? "unreachable" : "access refused"})`],
      hasUnreachableSource,
    });
    assertEquals(await system.refresh(), {});
    system.faults.set("vendor", status);
    assertEquals(await system.refresh(), skipped("vendor ./"));
    assertEquals((await system.plan(true)).upgraded, ["app"]);
    system.faults.set("main", status);
    assertEquals(await system.refresh(), "IndexRefreshFailed");

    // apt reports a source that must be signed in other words.
    system.faults.clear();
    system.faults.set("signed", status);
    await system.write("etc/apt/sources.list", `deb ${system.url}/signed stable main\n`);
    assertEquals(await system.refresh(), skipped("signed stable"));
    assertEquals((await system.plan(true)).upgraded, ["app", "tool"]);
  });
}

testWithApt("a mirror list is skipped as unreachable if its mirror refuses connections or answers 503", async () => {
  // The closed port needs an address of its own, because apt gives up on every port of an address that has refused it.
  const closed = Deno.listen({ hostname: "127.0.0.2", port: 0 });
  await using system = await startSystem(installed("app"), { main: offered("app") });
  closed.close();
  system.faults.set("busy", 503);
  await system.write("closed.list", `http://127.0.0.2:${closed.addr.port}/debian\n`);
  await system.write("busy.list", `${system.url}/busy\n`);
  const list = (name: string) => `mirror+file:${system.folder}/${name}.list ${name}`;
  await system.write("etc/apt/sources.list", `deb ${list("closed")} main\n`);
  const closedSource = `${list("closed")} (unreachable)`;
  assertEquals(await system.refresh(), { skippedSources: [closedSource], hasUnreachableSource: true });

  await system.write("etc/apt/sources.list", `deb ${list("busy")} main\n`);
  const result = await system.refresh();
  assert(typeof result === "object", JSON.stringify(result));
  assertEquals(result.skippedSources?.toSorted(), [`${list("busy")} (unreachable)`, closedSource]);
  assertEquals((await system.plan(true)).upgraded, ["app"]);
});

testWithApt("a refresh notices that a system has no source", async () => {
  await using system = await startSystem(installed("app"), {});
  assertEquals(await system.refresh(), { withoutSources: true });
});

testWithApt("apt lists its spare kernel as unused on request, but never a manual or held one", async () => {
  const image = (abi: number) => `linux-image-1.0.0-${abi}-test`;
  const status = [1, 2, 3, 4].map((abi) => installed(image(abi), `1.0.${abi}`, abi === 2 ? "hold" : "install"));
  await using system = await startSystem(status.join(""), {});
  await system.write("apt.conf", 'APT::VersionedKernelPackages { "linux-.*"; };');
  for (const abi of [2, 3]) {
    await system.write("var/lib/apt/extended_states", `Package: ${image(abi)}\nAuto-Installed: 1\n\n`);
  }
  const unused = async (includesSpare: boolean) => {
    const { stdout } = await runIn(system.folder, unusedCommand({ includesSpare }));
    return parseSimulation(stdout)?.removed.map(({ name }) => name);
  };
  assertEquals([await unused(false), await unused(true)], [[], [image(3)]]);
});
