import { assertEquals } from "@std/assert";
import { proxyFor } from "./proxy.ts";

const PROXY = "http://proxy.example:3128";

function urlOf(variables: Readonly<Record<string, string>>, url = "https://host.example/agent"): string | undefined {
  return proxyFor(url, (name) => variables[name])?.url;
}

Deno.test("a proxy is chosen as in curl: lower case first, https_proxy before all_proxy, empty ignored", () => {
  const all = { https_proxy: "http://a", HTTPS_PROXY: "http://b", all_proxy: "http://c", ALL_PROXY: "http://d" };
  const found = [];
  for (const name of Object.keys(all)) {
    found.push(urlOf(all));
    Object.assign(all, { [name]: "" });
  }
  assertEquals([...found, urlOf(all)], ["http://a:80", "http://b:80", "http://c:80", "http://d:80", undefined]);
  assertEquals(urlOf({ http_proxy: PROXY, HTTP_PROXY: PROXY }), undefined, "those are for http URLs");
});

Deno.test("a proxy defaults to http, keeps its credentials, and is ignored if unsupported", () => {
  const cases = [
    ["proxy.example:3128", PROXY],
    ["http://user@proxy.example:3128", "http://user:@proxy.example:3128"],
    ["https://us%40er:p%2Fw@proxy.example", "https://us%40er:p%2Fw@proxy.example:443"],
    ["socks5h://proxy.example", "socks5h://proxy.example:1080"],
    ["http://[::1]:3128/path", "http://[::1]:3128"],
    ["socks4://proxy.example", undefined],
    ["http://", undefined],
    ["a b", undefined],
  ] as const;
  for (const [value, expected] of cases) assertEquals(urlOf({ HTTPS_PROXY: value }), expected, value);
  assertEquals(proxyFor("https://a/", () => "http://[::1]")?.hostname, "::1");
});

Deno.test("no_proxy accepts domains in any case, wildcards, ports, addresses and networks", () => {
  const cases: readonly (readonly [host: string, yes: readonly string[], no: readonly string[]])[] = [
    [
      "a.Site.example",
      ["site.example", ".site.example", "*.site.example", "SITE.EXAMPLE", "a.site.example.", "x y,\tsite.example", "*"],
      ["b.site.example", "te.example", "a.site", "", ",", "10.0.0.0/8", "*.a.site.example.x"],
    ],
    ["site.example:8443", ["site.example:8443", "*.example:8443", "site.example"], ["site.example:443", "8443"]],
    ["site.example", ["site.example:443"], ["site.example:8443"]],
    ["10.1.2.3", ["10.1.2.3", "10.0.0.0/8", "10.1.2.3:443", "10.1.2.2/31"], [
      "10.1.2.4",
      "11.0.0.0/8",
      "10.0.0.0/x",
      "::/0",
      "2.3",
    ]],
    ["[2001:db8::1]:8443", ["2001:db8:0:0::1", "[2001:DB8::1]:8443", "2001:db8::/32"], [
      "[2001:db8::1]:443",
      "::1",
      "0.0.0.0/0",
    ]],
  ];
  for (const [host, yes, no] of cases) {
    for (const [entries, expected] of [[yes, undefined], [no, `${PROXY}`]] as const) {
      for (const list of entries) {
        assertEquals(urlOf({ ALL_PROXY: PROXY, NO_PROXY: list }, `https://${host}/`), expected, `${host} by "${list}"`);
      }
    }
  }
  assertEquals(urlOf({ ALL_PROXY: PROXY, no_proxy: "other.example", NO_PROXY: "*" }), PROXY, "lower case comes first");
});
