import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { reportPackages } from "../../../testing/samples/package_lists.ts";
import { EXIT } from "../../errors.ts";

const OLD = "linux=6.1.106-3 openssh=1:9.2p1-2 openssl=3.0.15-1~deb12u1";
const LISTS = {
  a: OLD,
  b: OLD,
  c: "linux= openssl=3.0.15-1",
  d: "openssl=1.1.1w-0 openssl=3.0.16-1",
  e: "openssl-extra=1 pyopenssl=1",
  deleted: OLD,
};

/** The device `f` has not reported. */
async function shop(lists: Readonly<Record<string, string>> = LISTS): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  for (const id of "abcdef") await fleet.device(id, [id], sampleDeviceStatus());
  for (const [id, sources] of Object.entries(lists)) await reportPackages(fleet.bus, id, sources);
  return fleet;
}

function ask(fleet: MemoryFleet, query: string) {
  return runLine(fleet, `get devices --package ${query}`);
}

Deno.test("--package selects the devices that have any such version of the source package", async () => {
  const fleet = await shop();
  const cases = {
    "OpenSSL": "abcd",
    "openssl<3.0.15-1": "abd",
    "openssl<<3.0.15-1 --group b": "b",
    "openssl<=3.0.15-1": "abcd",
    "openssl=3.0.15-1": "c",
    "openssl!=3.0.15-1": "abd",
    "openssl>=3.0.15-1": "cd",
    "openssl>3.0.15-1": "d",
    "openssl<1": "",
  };
  for (const [query, names] of Object.entries(cases)) {
    const { code, out } = await ask(fleet, `${query} -o name`);
    assertEquals([code, out.replaceAll(/device\/|\n/g, "")], [EXIT.ok, names], query);
  }
});

Deno.test("--package shows the matching versions, and accounts for every other device", async () => {
  const fleet = await shop();
  const { err, out } = await ask(fleet, "openssl<3");
  assertMatch(out, /^NAME +INSTALLED .*\nd +1\.1\.1w-0 /);
  assertStringIncludes(err, "openssl: 1 matching, 3 with another version, 1 without it, 1 not reported (f)\n");
  assertEquals(JSON.parse((await ask(fleet, "openssl<3 -o json")).out).packageVersions, { d: ["1.1.1w-0"] });
  assertStringIncludes((await ask(fleet, "linux<7")).err, "2 not reported (c, f)");
  assertStringIncludes((await ask(fleet, "openssh<9.8")).err, "did you mean 1:9.8?");
});

Deno.test("a list that does not match its digest answers only for its own device", async () => {
  const fleet = await shop({ a: OLD, b: OLD, c: OLD, d: OLD });
  await fleet.reportAt(BUCKETS.devicePackages, "a.list", { schema: 1, sources: "openssl=9" }, 0);
  await fleet.reportAt(BUCKETS.devicePackages, "b.list", "unreadable", 0);
  const { err, out } = await ask(fleet, "openssl<4 -o name");
  assertEquals(out, "device/c\ndevice/d\n");
  assertStringIncludes(err, "3 not reported (b, e, f)");
});

Deno.test("--package accounts for every device if all lists differ", async () => {
  const fleet = await shop({ a: OLD, b: "openssl=4", c: "openssl=", d: "openssl=1", e: "pyopenssl=1" });
  await fleet.reportAt(BUCKETS.devicePackages, "d.list", "unreadable", 0);
  const { err, out } = await ask(fleet, "openssl<4 -o name");
  assertEquals(out, "device/a\n");
  assertStringIncludes(err, "1 matching, 1 with another version, 1 without it, 3 not reported (c, d, f)");
});

Deno.test("--package fails where an empty list would read as all patched", async () => {
  const withoutBucket = await shop();
  withoutBucket.lose(BUCKETS.devicePackages);
  const cases = [
    [await shop(), "no source package is named libssl3", EXIT.notFound],
    [await shop({}), "no device has reported", EXIT.notFound],
    [withoutBucket, "install.sh --control-plane", EXIT.unreachable],
  ] as const;
  for (const [fleet, message, exitCode] of cases) {
    const { code, err, out } = await ask(fleet, "libssl3<4 -o json");
    assertEquals([code, out], [exitCode, ""]);
    assertStringIncludes(err, message);
  }
});

Deno.test("--package refuses a malformed query, a second query and a watch", async () => {
  const fleet = await shop();
  for (const query of ["<3", "a<", "a=<3", "a<v3", "a<3-", "a<1:", "a>1<3", "a*", "a --package b", "a --watch"]) {
    assertEquals((await ask(fleet, query)).code, EXIT.usage, query);
  }
});

Deno.test("--package treats podman and libpod as one name", async () => {
  const fleet = await shop({ a: "libpod=4.3.1+ds1-8", b: "podman=5.4.2+ds1-2", c: "libpod=" });
  const { err, out } = await ask(fleet, "podman<5.4 -o name");
  assertEquals(out, "device/a\n");
  assertStringIncludes(err, "1 matching, 1 with another version, 0 without it, 4 not reported");
  assertEquals((await ask(fleet, "libpod -o name")).out, "device/a\ndevice/b\n");
});

Deno.test("--package warns if all devices of an OS release lack a name that others have", async () => {
  const fleet = await MemoryFleet.open();
  for (const [id, version] of Object.entries({ a: "12", b: "12", c: "13", silent: "11" })) {
    await fleet.device(id, [id], { ...sampleDeviceStatus(), os: { name: "debian", version, kernel: "6.1.0" } });
  }
  const lists = { a: "curl=7 gcc-12=12", b: "gcc-12=12", c: "curl=8 gcc-14=14" };
  for (const [id, sources] of Object.entries(lists)) await reportPackages(fleet.bus, id, sources);
  const warning = "warning: all selected devices of 1 OS version (debian 12) lack gcc-14;";
  assertStringIncludes((await ask(fleet, "gcc-14<15")).err, warning);
  assertStringIncludes((await ask(fleet, "gcc-14<15 --group a")).err, warning);
  assertEquals((await ask(fleet, "curl<9")).err.match(/warning.*/), null);
});

Deno.test("--package marks the devices that have undone the settings that they list", async () => {
  const fleet = await MemoryFleet.open();
  const undoneSettings = { version: "7", verdict: "rejected", cause: "the agent did not become ready" } as const;
  const devices = { a: ["7", {}], b: ["7", { undoneSettings }], c: ["8", { undoneSettings }] } as const;
  for (const [id, [version, status]] of Object.entries(devices)) {
    await fleet.device(id, [id], sampleDeviceStatus(status));
    await reportPackages(fleet.bus, id, `harmony-fleet-settings=${version} openssl=7`);
  }
  assertMatch((await ask(fleet, "harmony-fleet-settings")).out, /\na +7 +\w.*\nb +7 \(undone\) .*\nc +8 +\w/);
  const { packageVersions, undoneVersions } = JSON.parse((await ask(fleet, "harmony-fleet-settings -o json")).out);
  assertEquals([packageVersions, undoneVersions], [{ a: ["7"], b: ["7"], c: ["8"] }, { b: "7" }]);
  for (const query of ["harmony-fleet-settings<7", "harmony-fleet-settings -o name"]) {
    assertStringIncludes((await ask(fleet, query)).err, "warning: the installed version was undone on 1 device (b)");
  }
  const other = await ask(fleet, "openssl");
  assertEquals(`${other.err}${other.out}`.includes("undone"), false);
});

Deno.test("--package does not take the settings for a mistyped name while no device has them", async () => {
  const { err } = await ask(await shop(), "harmony-fleet-settings");
  assertStringIncludes(err, "no device has installed harmony-fleet-settings yet");
});
