/**
 * Converts a Compose service's mounts: volumes, paths, configs, tmpfs and devices.
 *
 * An absolute path becomes a bind mount on the device. A relative path points into the Compose project, which does not
 * exist on the device, so its files are embedded in the manifest. A project folder becomes a checkout: a named volume
 * into which the agent writes those files. So does a single file that a service may write to. Any other file is copied
 * into the container.
 *
 * @module
 */
import { basename, posix, relative, resolve } from "node:path";
import { defined } from "../../contracts/core/defined.ts";
import type { Checkout } from "../../contracts/containers/checkout.ts";
import type { Volume, WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { exposedPath, exposureText } from "../../contracts/containers/workload_rules.ts";
import { bytesOf, type ContainerFile } from "../../lib/packed_files.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Field } from "./field.ts";
import { reportLocalData, reportSingleDatabase } from "./local_data.ts";
import { accessOf, readLocalFiles, type ReadOptions, statIfPresent } from "./local_files.ts";
import { isBelow, isWithin, reportOverlap } from "./nested_mounts.ts";
import { noteDevicePath, type Owner, reportLockedOutUser, sharedOwner } from "./owners.ts";
import type { LocalCheckout } from "./packing.ts";
import { type ShippedFile, shippedFiles } from "./private_passwords.ts";
import { requireSecretTargets, type SecretFile, secretsAt } from "./secret_files.ts";
import { parseBoolean, parseFileMode, parseMebibytes, parseNumericMode } from "./units.ts";

/** An item of a service's `volumes`. */
interface Mount {
  readonly field: Field;
  /** The type of mount. `local` means a path in the Compose project or under `~`. */
  readonly kind: "volume" | "device path" | "local" | "tmpfs";
  /** The volume's name or the path. Empty for an anonymous volume. A local path is absolute, or begins with `~`. */
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  /** The service's `user`. Undefined if the service sets none, so that the image's default applies. */
  readonly user: string | undefined;
}

/** A mount of a path in the project or under `~`. */
interface LocalPath extends Mount {
  /** The path as messages show it, such as `./data`. */
  readonly shown: string;
  readonly isPresent: boolean;
  /** Whether any service mounts the path without `:ro`. */
  readonly isWritten: boolean;
  /** The files of secrets in the mount, relative to it. */
  readonly secretPaths: readonly string[];
}

interface MountContext {
  readonly deployment: string;
  readonly root: Field;
  /** The mounts of all services. */
  readonly mounts: readonly Mount[];
  readonly secretFiles: readonly SecretFile[];
  /** Collects the local files that go into the manifest. */
  readonly shipped: ShippedFile[];
  /** Maps a volume's name to the project's path that it replaces. Used to detect two paths that get the same name. */
  readonly folders: Map<string, string>;
  /** The project's folders and writable files that have been read, by path. */
  readonly checkouts: Map<string, LocalCheckout>;
}

type ConvertedMounts = Pick<WorkloadContainer, "volumes" | "files" | "tmpfs" | "devices">;

/** Matches the paths that exist on every device. */
const STANDARD_PATH_REGEXP = /^\/(?:(?:etc\/localtime|tmp)$|(?:proc|sys)(?:\/|$))/;
const ENGINE_SOCKET_REGEXP = /\/(?:docker|balena(?:-engine)?)\.sock$/;
/**
 * The mount options that convert without a warning. `ro` is supported, and `rw` and `rprivate` are defaults. The rest
 * concern SELinux or macOS, and have no effect on Debian.
 */
const PLAIN_OPTIONS = ["ro", "rw", "z", "Z", "cached", "delegated", "consistent", "rprivate"];
/** The options of a tmpfs that are defaults, or that no program depends on. */
const PLAIN_TMPFS_OPTIONS = ["", "defaults", "rw", "exec", "nosuid", "nodev", "noatime", "relatime", "rprivate"];

/** Parses a service's `volumes`. If two mounts have the same path in the container, the later one wins. */
export function mountsOf(service: Field): Mount[] {
  const mounts = service.get("volumes").items().flatMap((field) =>
    field.attempt(() => parseMount(field, service)) ?? []
  );
  const winners = new Map(mounts.map((mount) => [mount.target, mount]));
  for (const mount of mounts) if (winners.get(mount.target) !== mount) mount.field.markHandled();
  return [...winners.values()];
}

function parseMount(field: Field, service: Field): Mount {
  const { readOnly, source, target, type } = field.isMapping ? parseLongMount(field) : parseShortMount(field);
  if (!target.startsWith("/")) throw new SyntaxError("needs an absolute path in the container");
  const user = service.get("user").text() || undefined;
  const mount = { field, source, target: posix.resolve(target), readOnly, user };
  if (type === "volume" || type === "tmpfs") return { ...mount, kind: type };
  if (type !== "bind") throw new SyntaxError("must have the type bind, volume or tmpfs");
  if (source === "") throw new SyntaxError("needs a source");
  if (source.startsWith("/")) return { ...mount, kind: "device path", source: posix.resolve(source) };
  const path = source.startsWith("~") ? posix.join(source, ".") : resolve(field.file.folder, source);
  return { ...mount, kind: "local", source: path.replace(/\/$/, "") };
}

function parseShortMount(field: Field) {
  const text = field.text() ?? "";
  if (/^(?:[A-Za-z]:|\.+)\\/.test(text)) throw new SyntaxError("is a Windows path; write a relative one, with slashes");
  const [source = "", target = "", options = "rw", ...rest] = text.includes(":") ? text.split(":") : ["", text];
  if (rest.length > 0 || text.startsWith(":")) throw new SyntaxError("must be [SOURCE:]TARGET[:OPTIONS]");
  for (const option of options.split(",").filter((option) => !PLAIN_OPTIONS.includes(option))) {
    field.loss(`the option ${option} has no counterpart in a deployment; remove it`);
  }
  return {
    type: /^[./~]/.test(source) ? "bind" : "volume",
    source,
    target,
    readOnly: options.split(",").includes("ro"),
  };
}

function parseLongMount(field: Field) {
  // Read these keys only so that they are not reported as unsupported. `create_host_path` needs no note of its own,
  // because `convertMounts` reports what happens to a missing folder.
  for (const key of ["create_host_path", "selinux"]) field.get("bind").get(key);
  field.get("volume");
  const [type = "", source = "", target = ""] = ["type", "source", "target"].map((key) => field.get(key).text());
  return { type, source, target, readOnly: field.get("read_only").read(parseBoolean) ?? false };
}

export async function convertMounts(
  service: Field,
  own: readonly Mount[],
  context: MountContext,
): Promise<ConvertedMounts> {
  const parts: ConvertedMounts[] = [];
  for (const mount of own) parts.push(await convertMount(mount, service, context));
  for (const item of service.get("configs").distinctItems(configTarget)) {
    parts.push({ files: await readConfigFiles(item, service, context) });
  }
  parts.push({
    tmpfs: service.get("tmpfs").items().flatMap((item) => item.attempt(() => parseShortTmpfs(item)) ?? []),
  });
  parts.push({ devices: service.get("devices").items().flatMap(deviceOf) });
  const devices = lastByTarget(parts.flatMap(({ devices = [] }) => devices));
  // Root's grant opens the hardware that a service mounts, so `device_cgroup_rules` is redundant then. Otherwise the key
  // is not touched here, and `reportUnread` later reports it as unsupported.
  if (devices.length > 0) service.get("device_cgroup_rules").markHandled();
  return {
    volumes: parts.flatMap(({ volumes = [] }) => volumes),
    files: lastByTarget(parts.flatMap(({ files = [] }) => files)),
    tmpfs: lastByTarget(parts.flatMap(({ tmpfs = [] }) => tmpfs)),
    devices,
  };
}

function lastByTarget<T extends { target?: string; source?: string }>(items: readonly T[]): T[] {
  return [...new Map(items.map((item) => [item.target ?? item.source, item])).values()];
}

async function convertMount(mount: Mount, service: Field, context: MountContext): Promise<ConvertedMounts> {
  const { field, kind, source, target } = mount;
  if (kind === "local") return await convertLocalMount(mount, service, context);
  if (kind === "device path") return convertDevicePathMount(mount);
  if (kind === "tmpfs") {
    if (mount.readOnly) field.note("tmpfsOption", `read_only, so the container can write to ${target}`);
    noteCopyUp(field, target);
    const options = field.get("tmpfs");
    const [sizeMiB, mode] = [options.get("size").read(parseMebibytes), options.get("mode").read(parseNumericMode)];
    return { tmpfs: [defined({ target, sizeMiB: sizeMiB || undefined, mode })] };
  }
  if (source === "") {
    const name = volumeName(context.deployment, "anonymous", service.key + target);
    field.note("volume", `the anonymous volume at ${target} becomes ${name}`);
    return convertToVolume(mount, "named", name);
  }
  const declared = context.root.get("volumes").get(source);
  if (declared.layers.length === 0) field.error(`names ${source}, which is not under the top-level volumes`);
  const external = declared.get("external");
  // A mapping also marks a volume as external, because older Compose files write `external: {name: NAME}`.
  const isExternal = external.isMapping || external.read(parseBoolean);
  if ((declared.get("driver").text() || "local") !== "local") {
    declared.get("driver").loss("devices have only local volumes; mount the storage on the device, and name its path");
  }
  const name = (external.isMapping ? external : declared).get("name").text() ??
    (isExternal ? source : `${context.deployment}_${source}`);
  if (isExternal) field.note("externalVolume", name);
  field.note("volume", `${source} becomes ${name}`);
  return convertToVolume(mount, "named", name);
}

function convertToVolume(
  { readOnly, target }: Mount,
  type: Volume["type"],
  source: string,
  settings: Owner & Pick<Volume, "checkout" | "file"> = {},
): ConvertedMounts {
  return { volumes: [defined({ type, source, target, readOnly: readOnly || undefined, ...settings })] };
}

/**
 * Names the volume for a folder, a file or an anonymous volume. The name includes the deployment, because volume names are
 * shared by the whole device. `kind` keeps `./data` apart from a volume called `data`.
 */
function volumeName(deployment: string, kind: "folder" | "file" | "anonymous", path: string): string {
  const plain = path.replace(/^\.\//, "").replace(/^~/, "home").replaceAll("/", "_");
  return `${deployment}_${kind}_${plain.replace(/[^\w.-]/g, (other) => `x${other.charCodeAt(0).toString(16)}`)}`;
}

function convertDevicePathMount(mount: Mount): ConvertedMounts {
  const { field, source, target } = mount;
  const exposed = exposedPath(source);
  if (exposed !== undefined) return field.loss(`${exposureText(source, exposed)}; mount only what it needs`) ?? {};
  if (ENGINE_SOCKET_REGEXP.test(source)) return field.loss("no container may control the engine; remove it") ?? {};
  if (source === "/dev") return field.loss("would hand over all hardware; list what it needs under devices") ?? {};
  if (source.startsWith("/dev/") && !/^\/dev\/(?:shm|log|null)\b/.test(source)) {
    return { devices: [convertDevice(field, source, target)] };
  }
  if (source === "/etc/timezone") field.note("timezone");
  else if (!STANDARD_PATH_REGEXP.test(source)) noteDevicePath(mount);
  return convertToVolume(mount, "bind", source);
}

async function convertLocalMount(mount: Mount, service: Field, context: MountContext): Promise<ConvertedMounts> {
  const { field, source, target } = mount;
  // Never read files under `~`. In a Compose file it means a home folder on the target machine, but here it would copy
  // the local user's private files into the manifest.
  const isHome = source.startsWith("~");
  const shown = isHome ? source : `./${relative(context.root.file.folder, source)}`.replace("./../", "../");
  const info = isHome ? undefined : await statIfPresent(source);
  const isWritten = context.mounts.some((other) => other.source === source && !other.readOnly);
  if (info === undefined && (!isWritten || /[^/]\.[a-z]{2,}$/.test(target))) {
    const cure = isWritten ? "put it there, create it empty if each device should fill it" : "put it there";
    return field.loss(`${shown} is not in the project; ${cure}, or name an absolute path on the device`) ?? {};
  }
  const secrets = info === undefined ? [] : await secretsAt(source, context.secretFiles);
  const visible = secrets.filter(({ inner }) => !isHidden(inner, hiddenPaths(mount, context)));
  requireSecretTargets(mount, service, visible);
  const secretPaths = secrets.map(({ inner }) => inner);
  if (secretPaths.includes("")) return {};
  const local = { ...mount, shown, isPresent: info !== undefined, isWritten, secretPaths };
  if (info?.isDirectory !== false) return await convertToCheckout(local, context, "folder");
  if (isWritten) return await convertToCheckout(local, context, "file");
  reportOverlap(local, localMounts(context), "files");
  return { files: await readMount(local, context, { hidden: [] }) };
}

/** Converts a folder or a file to a volume that carries its content. All mounts of one path get the same volume. */
async function convertToCheckout(
  mount: LocalPath,
  context: MountContext,
  kind: LocalCheckout["kind"],
): Promise<ConvertedMounts> {
  const { field, shown, source } = mount;
  const checkout = context.checkouts.get(source)?.checkout ??
    await (kind === "file" ? readFileCheckout(mount, context) : readFolderCheckout(mount, context));
  if (!context.checkouts.has(source)) context.checkouts.set(source, { kind, field, shown, checkout });
  // The manifest repeats the files for each mount.
  field.file.budget.spendOnText(JSON.stringify(checkout));
  const [first] = checkout.files ?? [];
  // A file that cannot ship has been reported, and its waiver drops the mount.
  if (kind === "file" && first === undefined) return {};
  reportOverlap(mount, localMounts(context), first === undefined ? "nothing" : "files");
  const name = checkoutVolumeName(mount, context, kind);
  if (mount.isWritten) field.note("volume", `${shown} becomes ${name}`);
  if (first !== undefined && !mount.readOnly) field.note("checkout", shown);
  reportLockedOutUser(mount, context.mounts, shown);
  const file = kind === "file" ? first?.target : undefined;
  return convertToVolume(mount, "named", name, defined({ ...sharedOwner(source, context.mounts), file, checkout }));
}

async function readFileCheckout(mount: LocalPath, context: MountContext): Promise<Checkout> {
  const [file] = await readMount(mount, context, { hidden: [] });
  await reportSingleDatabase(mount);
  if (file === undefined) return {};
  // A path in a volume cannot have these characters, and the container never sees this name.
  const target = `/${basename(mount.source).replace(/[:,\p{Cc}]/gu, "_")}`;
  // An empty file is there for a program to fill, often with keys. Traefik refuses an `acme.json` that others can read.
  return { files: [file.content === "" ? { target, mode: "0600", content: "" } : { ...file, target }] };
}

async function readFolderCheckout(mount: LocalPath, context: MountContext): Promise<Checkout> {
  // A file is left out only if no service can see it. Another service may mount the folder with nothing on top.
  const views = localMounts(context).filter(({ source }) => source === mount.source).map((one) =>
    hiddenPaths(one, context)
  );
  const candidates = [...new Set(views.flat())];
  mount.field.file.budget.spend({ sizeBytes: candidates.length * views.flat().length });
  const hidden = candidates.filter((path) => views.every((view) => isHidden(path, view)));
  const tooLarge: string[] = [];
  const files = await readMount(mount, context, {
    hidden,
    isCheckout: true,
    onTooLarge: (path) => tooLarge.push(path),
  });
  const paths = files.map(({ target }) => posix.relative(mount.target, target));
  if (mount.isWritten) await reportLocalData(mount, paths, tooLarge);
  if (files.length === 0) return {};
  return { files: files.map((file) => ({ ...file, target: `/${posix.relative(mount.target, file.target)}` })) };
}

/** Names the volume of a folder or file, and reports another one that has got the same name. */
function checkoutVolumeName(
  { field, shown }: LocalPath,
  { deployment, folders }: MountContext,
  kind: LocalCheckout["kind"],
): string {
  const name = volumeName(deployment, kind, shown);
  const namesake = folders.get(name) ?? shown;
  folders.set(name, namesake);
  // No waiver can help, because a volume holds only one checkout.
  if (namesake !== shown) field.error(`${shown} and ${namesake} would share the volume ${name}; rename one`);
  return name;
}

function localMounts({ mounts }: MountContext): Mount[] {
  return mounts.filter(({ kind }) => kind === "local");
}

/**
 * Lists the paths inside a mount that the service's other mounts cover, relative to the mount. For example, a mount at
 * `/app/data` hides `data` in a mount at `/app`.
 */
function hiddenPaths({ field, target }: Mount, { mounts, root }: MountContext): string[] {
  const service = root.get("services").get(String(field.path[1]));
  const own = mounts.filter((other) => other.field.path[1] === service.key).map((other) => other.target);
  const tmpfs = service.get("tmpfs").texts().map((text) => posix.resolve("/", text.replace(/:.*/s, "")));
  return [...own, ...tmpfs].filter((other) => isBelow(other, target)).map((other) => posix.relative(target, other));
}

function isHidden(path: string, hidden: readonly string[]): boolean {
  return hidden.some((covered) => isWithin(path, covered));
}

/** Reads the files of a mount, except hidden files and those of secrets. */
async function readMount(mount: LocalPath, context: MountContext, options: ReadOptions): Promise<ContainerFile[]> {
  const { field, isPresent, shown, source, target } = mount;
  if (!isPresent) return [];
  const hidden = [...options.hidden, ...mount.secretPaths];
  const files = checkFiles(field, await readLocalFiles(source, target, field, { ...options, hidden }));
  context.shipped.push(...shippedFiles(mount, files));
  if (files.length > 0 && shown.startsWith("../")) field.note("outsideProject", shown);
  return files;
}

function checkFiles(field: Field, files: ContainerFile[]): ContainerFile[] {
  for (const file of files) {
    const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytesOf(file));
    // Linux cannot run a script that has a byte order mark before `#!`. A CRLF line ending breaks it too, because the
    // CR becomes part of the interpreter's name.
    if (/^(?:\uFEFF#!|#![^\n]*\r\n)/.test(text)) field.note("windowsScript", file.target);
  }
  return files;
}

function configTarget(item: Field): string {
  const name = item.isMapping ? item.get("target").text() ?? item.get("source").text() : item.text();
  return posix.resolve("/", name ?? "");
}

async function readConfigFiles(
  item: Field,
  service: Field,
  { root, secretFiles, shipped }: MountContext,
): Promise<ContainerFile[]> {
  const source = (item.isMapping ? item.get("source") : item).text() ?? "";
  const target = configTarget(item);
  const access = accessOf(item);
  const declared = root.get("configs").get(source);
  declared.get("name");
  const [file, variable] = [declared.get("file"), declared.get("environment")];
  const content = declared.get("content").text() ?? variable.readVariable();
  if (content !== undefined) return checkFiles(item, [{ target, ...access, content }]);
  const path = file.read((name) => resolve(file.file.folder, name));
  if (path === undefined || await statIfPresent(path) === undefined) {
    declared.markHandled();
    return item.error(`the top-level configs give ${source} no content, variable or file that exists`) ?? [];
  }
  const secrets = await secretsAt(path, secretFiles);
  requireSecretTargets({ field: item, target }, service, secrets);
  const files = await readLocalFiles(path, target, file, { hidden: secrets.map(({ inner }) => inner) });
  shipped.push(...shippedFiles({ field: item, source: path, target }, files));
  return checkFiles(item, files).map((found) => ({ ...found, ...access }));
}

/**
 * Tells the user that Podman, unlike Docker, copies the image's files into a tmpfs. Stays quiet for paths under `/tmp`
 * and `/run`, where the copy is harmless.
 */
function noteCopyUp(field: Field, target: string): void {
  if (/^(?:\/var)?\/(?:tmp|run)(?:\/|$)/.test(target)) return;
  field.note("filledTmpfs", target);
}

function parseShortTmpfs(item: Field) {
  const [target = "", options = ""] = item.text()?.split(":") ?? [];
  noteCopyUp(item, target);
  let sizeMiB: number | undefined;
  let mode: string | undefined;
  for (const [name = "", value = ""] of options.split(",").map((option) => option.split("="))) {
    const namesRoot = ["uid", "gid"].includes(name) && value === "0";
    if (name === "size") sizeMiB = parseMebibytes(value) || undefined;
    else if (name === "mode") mode = parseFileMode(value);
    else if (name === "noexec") item.note("tmpfsOption", `noexec, so programs in ${target} can be run`);
    else if (!PLAIN_TMPFS_OPTIONS.includes(name) && !namesRoot) {
      item.loss(`the option ${name} has no counterpart in a deployment; a tmpfs takes size and mode`);
    }
  }
  return defined({ target: posix.normalize(target).replace(/\/$/, ""), sizeMiB, mode });
}

/**
 * Splits a Compose `devices` item such as `/dev/ttyUSB0:/dev/modem:rw`. It skips colons inside a path, which are common
 * under `/dev/serial/by-path`.
 */
const DEVICE_SEPARATOR_REGEXP = /:(?=\/|[rwm]+$)/;

function deviceOf(item: Field) {
  const parts = item.isMapping
    ? ["source", "target", "permissions"].map((key) => item.get(key).text())
    : item.text()?.split(DEVICE_SEPARATOR_REGEXP);
  if (parts === undefined) return [];
  const permissions = /^[rwm]+$/.test(parts.at(-1) ?? "") ? parts.pop() : "rw";
  const [source = "", target = source] = parts;
  if (!source.startsWith("/dev/")) return item.loss("is not a path under /dev; name the device's node") ?? [];
  if (!permissions?.includes("w")) item.loss("a device cannot be limited to reading; remove the permissions");
  return [convertDevice(item, posix.resolve(source), posix.resolve("/", target))];
}

function convertDevice(field: Field, source: string, target: string) {
  field.note("hardware", shell`install.sh --allow-device ${source}`);
  return defined({ source, target: target === source ? undefined : target });
}
