/**
 * Finds the cluster, the namespace and the login: in kubeconfig files, or in a pod's service account.
 *
 * @module
 */
import { dirname, join, resolve } from "node:path";
import { LineCounter, parseAllDocuments } from "yaml";
import {
  type Decoded,
  decodeError,
  type Decoder,
  list,
  object,
  oneOf,
  optional,
  text,
} from "../../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { namespaceName } from "../../../contracts/core/formats.ts";
import { readToEnd } from "../../../lib/byte_io.ts";
import { readGuardedFile } from "../../../lib/config/read_config.ts";
import { decodeWrittenText } from "../../../lib/config/written_text.ts";
import type { Environment } from "../../../lib/http/proxy.ts";
import { AliasExpander } from "./yaml_aliases.ts";
import { yamlExcess } from "./yaml_excess.ts";

/**
 * Maximum size of a kubeconfig or a file that it names, in bytes. That is enough for hundreds of clusters with their
 * certificates.
 */
const KUBECONFIG_MAX_BYTES = 8 * 1_024 * 1_024;
/** Room for over a thousand clusters, each with its user and context. */
const KUBECONFIG_BOUNDS = { maxTokens: 250_000, maxDocuments: 1_000 };
/** Maximum length of any list in a kubeconfig. In practice, a file reaches {@link KUBECONFIG_MAX_BYTES} first. */
const KUBECONFIG_ITEMS_MAX = 10_000;

/** Where Kubernetes mounts a pod's token. */
export const SERVICE_ACCOUNT_DIRECTORY = "/var/run/secrets/kubernetes.io/serviceaccount";

/** The workaround for any cluster that kubectl can connect to and this client cannot. */
export const OR_KUBECTL_PROXY = "or connect through 'kubectl proxy'";

/** A token, key or certificate. It is either inline text, or a file that can be replaced while the program runs. */
export type Material = { readonly value: string } | { readonly file: string };

export interface ClusterAccess {
  /** The API server's URL, without a trailing slash. */
  readonly server: string;
  readonly namespace: string;
  readonly proxyUrl?: string | undefined;
  readonly authority?: Material | undefined;
  readonly token?: Material | undefined;
  readonly certificate?: Material | undefined;
  readonly key?: Material | undefined;
  readonly exec?: ExecPlugin | undefined;
  /** The cluster's own settings for the exec plugin. */
  readonly execConfig?: unknown;
}

/** Overrides the kubeconfig's current context and namespace, like kubectl's `--context` and `--namespace`. */
export interface ContextChoice {
  readonly context?: string | undefined;
  readonly namespace?: string | undefined;
}

const anything: Decoder<unknown> = (value) => value;
const anyText = text({ what: "text", maxChars: KUBECONFIG_MAX_BYTES, minChars: 0 });
const maybeText = optional(anyText);
const maybeList = <T>(item: Decoder<T>) => optional(list(item, KUBECONFIG_ITEMS_MAX));

const base64 = optional((value, path) => {
  try {
    return new TextDecoder().decode(Uint8Array.fromBase64(anyText(value, path)));
  } catch {
    throw decodeError(path, "is not base64");
  }
});

/**
 * Builds a decoder that rejects a kubeconfig field which kubectl supports and this client does not. Ignoring the field
 * would make this client connect differently from kubectl, or as a different user.
 */
const unsupported = (instead: string) =>
  optional((value, path) => {
    if (value) throw decodeError(path, `is not supported: ${instead}, ${OR_KUBECTL_PROXY}`);
  });

const execPlugin = object({
  apiVersion: oneOf(["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"]),
  command: anyText,
  args: maybeList(anyText),
  env: maybeList(object({ name: anyText, value: anyText })),
  installHint: maybeText,
  interactiveMode: maybeText,
  provideClusterInfo: optional(anything),
});
export type ExecPlugin = Decoded<typeof execPlugin>;

const EXEC_EXTENSION = "client.authentication.k8s.io/exec";

const SECTIONS = {
  context: object({ cluster: anyText, user: maybeText, namespace: maybeText }),
  cluster: object({
    server: anyText,
    "proxy-url": maybeText,
    "certificate-authority": maybeText,
    "certificate-authority-data": base64,
    "insecure-skip-tls-verify": unsupported("set certificate-authority"),
    "tls-server-name": maybeText,
    extensions: maybeList(object({ name: maybeText, extension: optional(anything) })),
  }),
  user: object({
    token: maybeText,
    tokenFile: maybeText,
    "client-certificate": maybeText,
    "client-certificate-data": base64,
    "client-key": maybeText,
    "client-key-data": base64,
    exec: optional(execPlugin),
    "auth-provider": unsupported("use an exec plugin"),
    username: unsupported("use a token or a certificate"),
    as: unsupported("log in as that user"),
  }),
};

/**
 * A list of named contexts, clusters or users. Only the chosen ones are fully decoded, so that an unsupported setting
 * of another cluster causes no error.
 */
const entries = maybeList(
  object({ name: anyText, context: optional(anything), cluster: optional(anything), user: optional(anything) }),
);
const kubeconfig = object({ "current-context": maybeText, contexts: entries, clusters: entries, users: entries });
type Kubeconfig = Decoded<typeof kubeconfig> & { readonly file: string };

/** The files that kubectl reads by default. Like kubectl, this skips the files in `$KUBECONFIG` that do not exist. */
export async function defaultKubeconfigs(environment: Environment): Promise<string[]> {
  const listed = environment("KUBECONFIG")?.split(":").filter(Boolean) ?? [];
  if (listed.length === 0) return [join(environment("HOME") ?? "", ".kube", "config")];
  const found = (await Promise.all(listed.map((file) => Deno.stat(file).then(() => [file], () => [])))).flat();
  return found.length > 0 ? found : listed;
}

/**
 * Reads a context's cluster, namespace and login from kubeconfig files. If several files define the same name, or set
 * `current-context`, the first file wins.
 *
 * @throws {FleetError} `E_CONFIG`
 */
export function readKubeconfig(files: readonly string[], choice: ContextChoice = {}): Promise<ClusterAccess> {
  return asConfigError(`the kubeconfig ${files.join(":")}`, async () => {
    const configs = await Promise.all(files.map(parseKubeconfig));
    const current = choice.context ?? configs.map((config) => config["current-context"]).find(Boolean);
    if (current === undefined) throw decodeError("current-context", "is not set, so name a context");
    const [context] = findEntry(configs, "context", current);
    const [cluster, clusterFolder] = findEntry(configs, "cluster", context.cluster);
    const [user, folder] = context.user ? findEntry(configs, "user", context.user) : [SECTIONS.user({}, ""), ""];
    if (!/^https?:\/\/[^@]+$/.test(cluster.server) || !URL.canParse(cluster.server)) {
      throw decodeError("cluster.server", "must be a URL such as https://cluster.example:6443");
    }
    const server = cluster.server.replace(/\/$/, "");
    const namespace = namespaceName(choice.namespace ?? (context.namespace || "default"), "namespace");
    const proxyUrl = cluster["proxy-url"] || undefined;
    // Like kubectl, send no credentials over unencrypted HTTP. `kubectl proxy` needs none.
    if (server.startsWith("http:")) return { server, namespace, proxyUrl };
    if (cluster["tls-server-name"] !== new URL(server).hostname) {
      unsupported("use a name from the certificate as the server")(
        cluster["tls-server-name"],
        "cluster.tls-server-name",
      );
    }
    const { exec } = user;
    return {
      server,
      namespace,
      proxyUrl,
      authority: materialOf(cluster["certificate-authority-data"], clusterFolder, cluster["certificate-authority"]),
      token: materialOf(user.tokenFile ? undefined : user.token, folder, user.tokenFile),
      certificate: materialOf(user["client-certificate-data"], folder, user["client-certificate"]),
      key: materialOf(user["client-key-data"], folder, user["client-key"]),
      exec: exec?.command.includes("/") ? { ...exec, command: resolve(folder, exec.command) } : exec,
      execConfig: cluster.extensions?.find(({ name }) => name === EXEC_EXTENSION)?.extension,
    };
  });
}

/** The login of the pod in which this program runs. @throws {FleetError} `E_CONFIG` */
export function inClusterAccess(
  environment: Environment,
  directory: string,
  namespace?: string,
): Promise<ClusterAccess> {
  return asConfigError("the pod's service account", async () => {
    const host = environment("KUBERNETES_SERVICE_HOST");
    if (!host) throw new Error("KUBERNETES_SERVICE_HOST is not set; outside a cluster, set kubernetes.kubeconfig");
    const file = (name: string) => ({ file: join(directory, name) });
    return {
      server: `https://${host.includes(":") ? `[${host}]` : host}:${environment("KUBERNETES_SERVICE_PORT") || 443}`,
      namespace: namespaceName(namespace ?? await readMaterial(file("namespace")), "namespace"),
      authority: file("ca.crt"),
      token: file("token"),
    };
  });
}

export async function readMaterial(material: Material | undefined): Promise<string | undefined> {
  return material && ("value" in material ? material.value : await readText(material.file)).trim();
}

/** Reads a text file without checking its permissions, because Kubernetes mounts tokens as world-readable files. */
async function readText(file: string): Promise<string> {
  return decodeWrittenText(
    await readGuardedFile(file, { what: "file", maxBytes: KUBECONFIG_MAX_BYTES, forbiddenMode: 0 }),
  );
}

/** Reads a kubeconfig's text. The file is read only once, so it may also be a pipe or `/dev/null`. */
async function readKubeconfigText(path: string): Promise<string> {
  // zsh passes `<(…)` as a path under /proc, which Deno refuses to open. Use the equivalent path under /dev/fd.
  const file = path.replace(/^\/proc\/self\/fd\//, "/dev/fd/");
  const isStdin = file === "/dev/stdin";
  const isStream = isStdin ||
    await Deno.stat(file).then(({ isCharDevice, isFifo }) => isCharDevice || isFifo, () => false);
  if (!isStream) return await readText(file);
  using opened = isStdin ? undefined : await Deno.open(file);
  const bytes = await readToEnd(opened ?? Deno.stdin, KUBECONFIG_MAX_BYTES);
  if (bytes === null) throw new Error(`${path} has more than ${KUBECONFIG_MAX_BYTES} bytes`);
  return decodeWrittenText(bytes);
}

async function parseKubeconfig(file: string): Promise<Kubeconfig> {
  const source = await readKubeconfigText(file);
  const excess = yamlExcess(source, KUBECONFIG_BOUNDS);
  if (excess !== undefined) throw new Error(`${file} ${excess}`);
  const lineCounter = new LineCounter();
  // kubectl reads only the first document, and takes the last value of a repeated key.
  const [document] = parseAllDocuments(source, { lineCounter, merge: true, prettyErrors: false, uniqueKeys: false });
  const [error] = document?.errors ?? [];
  // The parser's own message is not shown, because it quotes the line, which may contain a private key.
  if (error !== undefined) {
    throw new Error(`line ${lineCounter.linePos(error.pos[0]).line} of ${file} is not valid YAML`);
  }
  if (document !== undefined) new AliasExpander(KUBECONFIG_MAX_BYTES).expand(document);
  // kubectl writes null for an empty list, so nulls are treated as missing fields.
  return { file, ...kubeconfig(document?.toJS({ reviver: (_, value) => value ?? undefined }) ?? {}, "") };
}

/** Finds a context, cluster or user by name. Also returns its kubeconfig's folder, for resolving relative paths. */
function findEntry<S extends keyof typeof SECTIONS>(configs: readonly Kubeconfig[], kind: S, name: string) {
  for (const config of configs) {
    const entry = config[`${kind}s` as const]?.find((entry) => entry.name === name);
    if (entry === undefined) continue;
    return [SECTIONS[kind](entry[kind] ?? {}, kind) as Decoded<typeof SECTIONS[S]>, dirname(config.file)] as const;
  }
  throw decodeError(`${kind}s`, `has no ${kind} named ${JSON.stringify(name)}`);
}

function materialOf(value: string | undefined, folder: string, file: string | undefined): Material | undefined {
  return value ? { value } : file ? { file: resolve(folder, file) } : undefined;
}

/**
 * Runs `find`, and reports any failure as `E_CONFIG`. Also checks that the CA, token, certificate and key files are
 * readable, because a missing file would later look like a refused login.
 */
async function asConfigError(what: string, find: () => Promise<ClusterAccess>): Promise<ClusterAccess> {
  try {
    const access = await find();
    await Promise.all([access.authority, access.token, access.certificate, access.key].map(readMaterial));
    return access;
  } catch (error) {
    throw new FleetError(`Cannot use ${what}: ${errorText(error)}`, { code: "E_CONFIG", failureClass: "environment" });
  }
}
