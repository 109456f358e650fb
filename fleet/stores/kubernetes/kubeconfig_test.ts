import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { defaultKubeconfigs, inClusterAccess, readKubeconfig } from "./kubeconfig.ts";

const CONFIG = `current-context: a
contexts:
- {name: a, context: {cluster: c, user: u, namespace: fleet}}
- {name: b, context: {cluster: c, user: old}}
clusters:
- {name: c, cluster: {server: "https://cluster.example/k8s/", certificate-authority-data: UEVN}}
users:
- {name: u, user: {token: s3cret}}
- {name: old, user: {auth-provider: {name: oidc}}}
`;

function test(name: string, body: (write: (name: string, text: string) => string, folder: string) => Promise<void>) {
  Deno.test(name, async () => {
    const folder = await Deno.makeTempDir();
    const write = (name: string, text: string) => {
      Deno.writeTextFileSync(`${folder}/${name}`, text);
      return `${folder}/${name}`;
    };
    await body(write, folder).finally(() => Deno.remove(folder, { recursive: true }));
  });
}

test("a kubeconfig is read with a BOM and CRLF, whatever its other contexts need", async (write) => {
  const file = write("config", `\ufeff${CONFIG.replaceAll("\n", "\r\n")}`);
  const { authority, namespace, server, token } = await readKubeconfig([file]);
  assertEquals([server, namespace, authority, token], ["https://cluster.example/k8s", "fleet", { value: "PEM" }, {
    value: "s3cret",
  }]);
  assertEquals((await readKubeconfig([file], { namespace: "other" })).namespace, "other");
  assertEquals((await readKubeconfig([write("clear", CONFIG.replace("https", "http"))])).token, undefined);
});

test("the files of KUBECONFIG are merged, and paths are relative to their file", async (write, folder) => {
  const exec = "{apiVersion: client.authentication.k8s.io/v1, command: ./login, env: null}";
  const first = write("first", `clusters: null\nusers: [{name: old, user: {tokenFile: token, exec: ${exec}}}]`);
  const file = write("token", "t\n");
  const KUBECONFIG = [first, `${folder}/absent`, write("empty", ""), write("second", CONFIG)].join(":");
  const access = await readKubeconfig(await defaultKubeconfigs((name) => ({ KUBECONFIG })[name]), { context: "b" });
  assertEquals([access.namespace, access.token, access.exec?.command], ["default", { file }, `${folder}/login`]);
  assertEquals(await defaultKubeconfigs((name) => ({ HOME: folder })[name]), [`${folder}/.kube/config`]);
});

test("only the first document counts, and the last value of a repeated key", async (write) => {
  for (
    const text of [
      `${CONFIG}---\n`,
      `---\n${CONFIG}...\n---\ncurrent-context: b\n`,
      `current-context: b\n${CONFIG}`,
      CONFIG.replace("UEVN", "UEVN, tls-server-name: cluster.example, insecure-skip-tls-verify: false"),
    ]
  ) assertEquals((await readKubeconfig(["/dev/null", write("c", text)])).token, { value: "s3cret" });
});

test("an unusable kubeconfig gets one line that names the cause and no secret", async (write, folder) => {
  const cases = [
    ["current-context: a", "", "current-context: is not set"],
    ["current-context: a", "current-context: z", 'contexts: has no context named "z"'],
    ["current-context: a", "current-context: b", "user.auth-provider: is not supported"],
    ["UEVN", "'%'", "cluster.certificate-authority-data: is not base64"],
    ["UEVN", "UEVN, insecure-skip-tls-verify: true", "cluster.insecure-skip-tls-verify: is not supported"],
    ["UEVN", "UEVN, tls-server-name: other", "or connect through 'kubectl proxy'"],
    ["https://", "https://me:s3cret@", "cluster.server: must be a URL"],
    ["namespace: fleet", "namespace: a/b", "namespace: "],
    ["token: s3cret", "tokenFile: absent", `${folder}/absent`],
    ["token: s3cret", "token: s3cret, ]", "line 8 of"],
  ] as const;
  for (const [from, to, problem] of cases) {
    const { code, message } = await assertRejects(
      () => readKubeconfig([write("c", CONFIG.replace(from, to))]),
      FleetError,
      problem,
    );
    assert(code === "E_CONFIG" && !/s3cret|\n/.test(message), message);
  }
});

test("a pod's login comes from its environment and its service account", async (write, folder) => {
  for (const name of ["ca.crt", "token", "namespace"]) write(name, "fleet\n");
  const { namespace, server } = await inClusterAccess((name) => ({ KUBERNETES_SERVICE_HOST: "::1" })[name], folder);
  assertEquals([server, namespace], ["https://[::1]:443", "fleet"]);
  await assertRejects(() => inClusterAccess(() => undefined, folder), FleetError, "set kubernetes.kubeconfig");
});

test("a kubeconfig may have aliases, unless they expand without bound", async (write) => {
  const aliased = `x: &token s3cret\n${CONFIG.replace("s3cret", "*token")}`;
  assertEquals((await readKubeconfig([write("config", aliased)])).token, { value: "s3cret" });
  const doubles = Array.from({ length: 30 }, (_, level) => `a${level + 1}: &a${level + 1} [*a${level}, *a${level}]\n`);
  const file = write("config", `${CONFIG}a0: &a0 []\n${doubles.join("")}`);
  await assertRejects(() => readKubeconfig([file]), FleetError, "aliases expand to more than");
});
