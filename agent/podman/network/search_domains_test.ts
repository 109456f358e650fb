import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { type FileEdit, FileEditor } from "../api/file_editor.ts";
import { PodmanApi } from "../api/podman_api.ts";
import type { PodmanRequest } from "../api/podman_http.ts";
import { PodmanNetworking } from "./podman_networking.ts";
import { headingFor } from "./resolv_conf.ts";
import { hasConfiguredDomains, readSearchDomains, textWithDomains } from "./search_domains.ts";

const SERVER = "nameserver 192.0.2.1\n";
const SHOP = { "/etc/resolv.conf": `search shop.test\n${SERVER}` };

async function deviceWith(files: Readonly<Record<string, string>>) {
  const folder = await tempFolder();
  for (const [path, text] of Object.entries(files)) {
    await Deno.mkdir(dirname(folder.dir + path), { recursive: true });
    await Deno.writeTextFile(folder.dir + path, text);
  }
  return folder;
}

Deno.test("the device's search domains are those of its last such line, while it has a name server", async () => {
  const cases: [main: string, domains: string[] | undefined, resolved?: string][] = [
    [`domain old.test\nsearch shop.test\tcorp.test # DHCP\r\n${SERVER}`, ["shop.test", "corp.test"]],
    [`# search old.test\n${SERVER}`, []],
    ["domain shop.test\nnameserver 127.0.0.1\n", ["shop.test"]],
    ["nameserver 127.0.0.53\nsearch .\n", []],
    ["nameserver 127.0.0.53\nsearch .\n", ["shop.test"], `${SERVER}search shop.test\n`],
    ["search shop.test\n", undefined],
  ];
  for (const [main, domains, resolved = ""] of cases) {
    await using device = await deviceWith({ "/etc/resolv.conf": main, "/run/systemd/resolve/resolv.conf": resolved });
    assertEquals(readSearchDomains(device.dir), domains, main);
  }
});

Deno.test("a container's file gets the device's search domains after Podman's own, and keeps its other lines", () => {
  const rewritten = (text: string, ...domains: string[]) =>
    textWithDomains({ text, servers: [], writtenMs: 1_000 }, 1_000, domains);
  assertEquals(rewritten(`search dns.podman\n${SERVER}`, "shop.test"), `${SERVER}search dns.podman shop.test\n`);
  assertEquals(rewritten(`search depot.test dns.podman\n${SERVER}`), `${SERVER}search dns.podman\n`);
  assertEquals(rewritten(`domain depot.test\n${SERVER}`, "shop.test"), `${SERVER}search shop.test\n`);
  assertEquals(rewritten(`${SERVER}search depot.test`), SERVER);
  assertEquals(rewritten(`search dns.podman shop.test\n${SERVER}`, "shop.test"), undefined);
  assertEquals(rewritten(`search .\n${SERVER}`), undefined);
});

Deno.test("search domains that a container's program has written stay, unlike those that the agent has written", () => {
  const file = { text: "search vpn.test\n", servers: [], writtenMs: 1_001 };
  assertEquals(textWithDomains(file, 1_000, ["shop.test"]), undefined);
  const heading = headingFor(file);
  const agents = { ...file, text: heading + file.text };
  assertEquals(textWithDomains(agents, 1_000, ["shop.test"])?.split("\n"), [heading.trim(), "search shop.test", ""]);
});

Deno.test("a containers.conf chooses the search domains only if it lists some", async () => {
  const cases: [path: string, text: string, isChosen: boolean][] = [
    ["/etc/containers/containers.conf", '#dns_searches = ["a.test"]\ndns_searches = []\n', false],
    ["/etc/containers/containers.conf", 'dns_searches = [\n  "a.test",\n]\n', true],
    ["/etc/containers/containers.conf.d/dns.conf.old", 'dns_searches=["a.test"]', false],
    ["/home/.config/containers/containers.conf.d/dns.conf", 'dns_searches=["a.test"]', true],
  ];
  for (const [path, text, isChosen] of cases) {
    await using device = await deviceWith({ [path]: text });
    assertEquals(hasConfiguredDomains(device.dir, `${device.dir}/home`), isChosen, `${path}: ${text}`);
  }
});

Deno.test("a new container is given search domains only where Podman would drop them", async () => {
  const spec = { ...containerContent({ name: "till", image: "localhost/till:1" }), name: "till" };
  const shared = { ...spec, network: { name: "shop", labels: {}, names: ["till"] } };
  const given = async (files: Record<string, string>, one: typeof spec, Version: string) => {
    await using device = await deviceWith(files);
    return (await new PodmanNetworking(new PodmanApi(""), device.dir).adaptSpec(one, { Version })).searchDomains;
  };
  assertEquals(await given(SHOP, shared, "5.4.2"), ["dns.podman", "shop.test"]);
  for (const version of ["4.3.1", "5.6.0"]) assertEquals(await given(SHOP, shared, version), undefined);
  assertEquals(await given(SHOP, spec, "5.4.2"), undefined);
  const chosen = { ...SHOP, "/etc/containers/containers.conf": 'dns_searches = ["a.test"]' };
  assertEquals(await given(chosen, shared, "5.4.2"), undefined);
});

/** Podman 5.4 with one stopped container on a shared network. It notes each request that changes something. */
class StoppedContainer extends PodmanApi {
  readonly changes: string[] = [];
  createdWith: string[] = [];

  override ask({ method, path }: PodmanRequest) {
    if (method === "POST") this.changes.push(path);
    const body = JSON.stringify({
      Version: "5.4.2",
      ResolvConfPath: "/own",
      State: { StartedAt: "2020-01-01T00:00:00Z", Running: false },
      HostConfig: { NetworkMode: "bridge", DnsSearch: this.createdWith },
    });
    return Promise.resolve({ status: method === "POST" ? 204 : 200, body });
  }
}

Deno.test("a container that was created at another site has this site's search domains before it starts", async () => {
  const changesFor = async (domain: string) => {
    await using device = await deviceWith({ ...SHOP, "/own": `search dns.podman ${domain}\n${SERVER}` });
    const podman = Object.assign(new StoppedContainer(""), { createdWith: ["dns.podman", domain] });
    const run = (_: string, { args = [] }: FileEdit) => Promise.resolve(void podman.changes.push(...args));
    const editor = Object.assign(new FileEditor(podman, ""), { run });
    await new PodmanNetworking(podman, device.dir, editor).beforeStart("1");
    return podman.changes;
  };
  assertEquals(await changesFor("depot.test"), ["/libpod/containers/1/init", `${SERVER}search dns.podman shop.test\n`]);
  assertEquals(await changesFor("shop.test"), []);
});
