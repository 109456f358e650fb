import { assertEquals, assertLess, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { processorMsOf } from "../../testing/processor_time.ts";
import {
  loginOf,
  OCI_CHALLENGE_MAX_CHARS,
  OCI_TOKEN_MAX_CHARS,
  parseChallenges,
  tokenOf,
  tokenUrl,
} from "./registry_auth.ts";

const REALM = "https://auth.example/token";

Deno.test("parseChallenges() reads what registries send", () => {
  const bearer = { kind: "bearer", realm: REALM, service: "registry.example", scope: "repository:a/b:pull" } as const;
  const headers = [
    `Bearer realm="${REALM}",service="registry.example",scope="repository:a/b:pull"`,
    `bearer  REALM = "${REALM}" , Service=registry.example ,scope="repository:a/b:pull", error="invalid_token"`,
    `Bearer realm="${REALM}",service="registry.example",scope="repository:a/b:pull",scope="repository:x:push"`,
  ];
  for (const header of headers) assertEquals(parseChallenges(header), [bearer], header);
  assertEquals(parseChallenges(`Basic realm="x", ${headers[0]}`), [{ kind: "basic" }, bearer]);
  assertEquals(parseChallenges(`Negotiate, Basic realm="a, Bearer realm=b"`), [{ kind: "basic" }]);
  assertEquals(parseChallenges('Bearer realm="a\\"b"'), [{ kind: "bearer", realm: 'a"b' }]);
});

Deno.test("parseChallenges() ignores malformed input", () => {
  for (const header of [null, "", ",", "Bearer", "Bearer x", "Digest realm=a", 'realm="x"', "=", '"', "Bearer =x"]) {
    assertEquals(parseChallenges(header), [], `${header}`);
  }
  assertEquals(parseChallenges('Bearer realm="never ends'), []);
  assertEquals(parseChallenges('Bearer service="x"'), []);
});

Deno.test("parseChallenges() parses a header at its limit quickly", () => {
  const start = 'Basic x="';
  for (const extra of [-1, 0, 1]) {
    const header = `${start}${"y".repeat(OCI_CHALLENGE_MAX_CHARS + extra - start.length - 1)}"`;
    assertEquals(parseChallenges(header).length, extra > 0 ? 0 : 1);
  }
  const usedMs = processorMsOf(() => {
    for (const part of ["a ", "a=", 'a="', "\\", "a,", ", ", 'a="\\', "a b ", "\t"]) {
      parseChallenges(part.repeat(OCI_CHALLENGE_MAX_CHARS / part.length));
    }
  });
  assertLess(usedMs, 1_000);
});

const SCOPE = "repository:a/b:pull";

function urlOf(realm: string, more: { service?: string; scope?: string } = {}): string {
  const asked = tokenUrl({ kind: "bearer", realm, ...more }, SCOPE);
  return "url" in asked ? asked.url : asked.problem;
}

Deno.test("tokenUrl() requests the registry's scope, or else the repository", () => {
  assertEquals(urlOf("https://auth.example/token"), "https://auth.example/token?scope=repository%3Aa%2Fb%3Apull");
  assertEquals(
    urlOf("https://auth.example/token?x=1#y", { service: "a b&c", scope: "repository:a:pull registry:catalog:*" }),
    "https://auth.example/token?x=1&service=a+b%26c&scope=repository%3Aa%3Apull&scope=registry%3Acatalog%3A*",
  );
});

Deno.test("tokenUrl() refuses realms that are not https, or not a service", () => {
  assertEquals(urlOf("http://auth.example/token"), "its token URL is not https");
  assertEquals(urlOf("file:///etc/passwd"), "its token URL is not https");
  assertEquals(urlOf("/token"), "its token URL is invalid");
  assertEquals(urlOf("https://user:secret@auth.example/"), "its token URL contains credentials");
  for (const scope of ["a\nb", "a&b", "", "x".repeat(1_025)]) {
    assertEquals(urlOf("https://auth.example/", { scope }), "its scope is invalid");
  }
});

Deno.test("tokenUrl() accepts an http realm for an insecure registry", () => {
  const asked = tokenUrl({ kind: "bearer", realm: "http://auth.example/token" }, "a", true);
  assertEquals(asked, { url: "http://auth.example/token?scope=a" });
});

Deno.test("tokenOf() accepts a token that is valid in a header", () => {
  assertEquals(tokenOf({ token: "a.b-c_d~+/=" }), "a.b-c_d~+/=");
  assertEquals(tokenOf({ access_token: "x" }), "x");
  for (const value of [null, 1, "x", [], {}, { token: 1 }, { token: "" }, { token: "a b" }, { token: "a\r\nx: y" }]) {
    assertEquals(tokenOf(value), undefined, JSON.stringify(value));
  }
  for (const extra of [-1, 0, 1]) {
    const token = "t".repeat(OCI_TOKEN_MAX_CHARS + extra);
    assertEquals(tokenOf({ token }), extra > 0 ? undefined : token);
  }
});

const HOST = "registry.example:5000";
const of = (auths: unknown) => loginOf(JSON.stringify({ auths }), HOST, "auth.json");

Deno.test("loginOf() finds the login of a registry, and none of another", () => {
  const auth = btoa("ci:pass:with:colons");
  assertEquals(of({ [HOST]: { auth } }), { user: "ci", password: "pass:with:colons" });
  for (const auths of [{}, { "registry.example": { auth } }, undefined, null]) assertEquals(of(auths), undefined);
});

Deno.test("loginOf() finds logins under the names that docker and podman write", () => {
  const login = (name: string, host: string) =>
    loginOf(JSON.stringify({ auths: { [name]: { auth: btoa("ci:secret") } } }), host, "auth.json")?.user;
  for (const host of ["registry-1.docker.io", "index.docker.io", "docker.io"]) {
    for (const name of ["https://index.docker.io/v1/", "docker.io", host]) assertEquals(login(name, host), "ci", name);
  }
  assertEquals(login(`https://${HOST}`, HOST), "ci");
  assertEquals(login("https://index.docker.io/v1/", HOST), undefined);
});

Deno.test("loginOf() explains an invalid file without revealing its content", () => {
  const cases: readonly (readonly [unknown, string])[] = [
    [{ [HOST]: {} }, "is stored in a credential helper"],
    [{ [HOST]: null }, "is stored in a credential helper"],
    [{ [HOST]: { auth: "%%%" } }, "is not valid base64"],
    [{ [HOST]: { auth: btoa("s3cret") } }, "has no user"],
  ];
  for (const [auths, problem] of cases) {
    const error = assertThrows(() => of(auths), FleetError);
    assertEquals([error.code, error.message], ["E_USAGE", `Cannot use auth.json: its login for ${HOST} ${problem}`]);
  }
  const { message } = assertThrows(() => loginOf("s3cret", HOST, "auth.json"), FleetError);
  assertEquals(message.slice(0, 41), "Cannot use auth.json: line 1, column 1: e");
  assertEquals(message.includes("s3cret"), false);
  const twice = `{"auths": {"${HOST}": {}, "${HOST}": {}}}`;
  assertThrows(() => loginOf(twice, HOST, "auth.json"), FleetError, `"${HOST}" is a duplicate key`);
});
