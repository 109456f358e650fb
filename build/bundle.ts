/**
 * Makes one JavaScript file of a program with `deno bundle`, and keeps it on disk for as long as no source changes:
 * several versions of a program are one bundle with another version compiled in.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";

/** The root of the repository. */
export const REPOSITORY_ROOT: string = resolve(dirname(fileURLToPath(import.meta.url)), "..");

/** Whether this is the demo in the npm package, which has no sources but the programs' bundles beside it. */
export const IS_PACKAGED: boolean = import.meta.url.endsWith(".js");

/** Where the tree at `root` keeps its bundles. Worktrees that share `.tools` have a folder each. */
export function cacheDirOf(root: string): string {
  return join(root, ".tools", "bundles", createHash("sha256").update(root).digest("hex").slice(0, 8));
}

/** Where bundles are kept unless the caller says otherwise. */
export const DEFAULT_CACHE_DIR: string = cacheDirOf(REPOSITORY_ROOT);

/** What {@link bundleProgram} takes. */
export interface BundleOptions {
  /** The name that the cached bundle is kept under; one bundle per name is kept. */
  readonly name: string;
  /** The entry point, relative to the root of the repository, or absolute. */
  readonly entryPoint: string;
  /** The deno that bundles. @default the one that runs this */
  readonly bundlerPath?: string;
  /** @default {@link DEFAULT_CACHE_DIR} */
  readonly cacheDir?: string;
}

/** Its paths are relative to the root of the repository, so it also holds for a copy of the tree. */
interface CachedBundle {
  readonly bundler: string;
  readonly entryPoint: string;
  /** SHA-256 by path of every file that went in, the configuration and the lock file among them. */
  readonly sources: Readonly<Record<string, string>>;
  readonly bundle: string;
}

const CHANGED_SOURCE_RETRIES = 3;
const running = new Map<string, Promise<string>>();

/**
 * Gives the minified bundle of a program: from the cache when no source has changed, in a few milliseconds.
 *
 * @throws {Error} when the program does not bundle; the message has what `deno bundle` printed.
 */
export function bundleProgram(options: BundleOptions): Promise<string> {
  if (IS_PACKAGED) return Deno.readTextFile(new URL(`${options.name}.js`, import.meta.url));
  const key = JSON.stringify(options);
  let pending = running.get(key);
  if (pending === undefined) {
    pending = bundleOrReuse(options).then(withRequire).finally(() => running.delete(key));
    running.set(key, pending);
  }
  return pending;
}

/**
 * The bundler's shim for CommonJS throws unless a `require` is in scope. `deno bundle` means to replace that shim, but
 * misses it when the minifier has put a `$` in a name. Other bundles are spared the memory of `node:module`.
 */
function withRequire(bundle: string): string {
  if (!/typeof require\b/.test(bundle)) return bundle;
  return `import{createRequire as __createRequire}from"node:module";var require=__createRequire(import.meta.url);${bundle}`;
}

async function bundleOrReuse(options: BundleOptions): Promise<string> {
  const bundlerPath = options.bundlerPath ?? Deno.execPath();
  const entryPoint = relative(REPOSITORY_ROOT, resolve(REPOSITORY_ROOT, options.entryPoint));
  const cacheDir = options.cacheDir ?? DEFAULT_CACHE_DIR;
  const cachePath = join(cacheDir, `${options.name}.json`);
  const bundler = `deno ${Deno.version.deno} ${bundlerPath}`;

  // Of the processes that want a bundle at the same time, one makes it and the others wait.
  await Deno.mkdir(cacheDir, { recursive: true });
  using lock = await Deno.open(`${cachePath}.lock`, { create: true, write: true });
  await lock.lock(true);
  const cached = await readCache(cachePath);
  if (
    cached !== null && cached.bundler === bundler && cached.entryPoint === entryPoint && isUnchanged(cached.sources)
  ) return cached.bundle;

  for (let attempt = 1;; attempt++) {
    const sources = digestAll(await sourcesOf(bundlerPath, entryPoint));
    const bundle = await runBundler(bundlerPath, entryPoint, cacheDir);
    // A source that was saved meanwhile may or may not be in the bundle; such a bundle must not be kept.
    const settled = isUnchanged(sources);
    if (settled) await writeCache(cachePath, { bundler, entryPoint, sources, bundle });
    if (settled || attempt >= CHANGED_SOURCE_RETRIES) return bundle;
  }
}

async function sourcesOf(bundlerPath: string, entryPoint: string): Promise<string[]> {
  const output = await runDeno(bundlerPath, ["info", "--json", "--config", configPath(), entryPoint]);
  const graph: { modules: { kind?: string; local?: string | null; error?: string }[] } = JSON.parse(output);
  const failed = graph.modules.find((module) => module.error !== undefined);
  if (failed !== undefined) throw new Error(`Cannot bundle ${entryPoint}: ${failed.error}`);
  const local = graph.modules.flatMap((module) => typeof module.local === "string" ? [module.local] : []);
  return [...local, configPath(), join(REPOSITORY_ROOT, "deno.lock")];
}

async function runBundler(bundlerPath: string, entryPoint: string, cacheDir: string): Promise<string> {
  const outDir = await Deno.makeTempDir({ dir: cacheDir, prefix: "bundling-" });
  try {
    const out = join(outDir, "bundle.js");
    await runDeno(bundlerPath, [
      "bundle",
      "--quiet",
      "--minify",
      "--config",
      configPath(),
      "--output",
      out,
      entryPoint,
    ]);
    return await Deno.readTextFile(out);
  } finally {
    await Deno.remove(outDir, { recursive: true });
  }
}

/** Runs deno in the repository and returns its standard output. */
export async function runDeno(denoPath: string, args: string[]): Promise<string> {
  const output = await new Deno.Command(denoPath, {
    args,
    cwd: REPOSITORY_ROOT,
    env: { DENO_DIR: Deno.env.get("DENO_DIR") ?? join(REPOSITORY_ROOT, ".tools", "deno-dir"), NO_COLOR: "1" },
    stdin: "null",
  }).output();
  if (output.success) return new TextDecoder().decode(output.stdout);
  throw new Error(`Cannot run deno ${args[0]}: ${new TextDecoder().decode(output.stderr).trim()}`);
}

function configPath(): string {
  return join(REPOSITORY_ROOT, "deno.json");
}

function digestAll(paths: readonly string[]): Record<string, string> {
  return Object.fromEntries(paths.map((path) => [relative(REPOSITORY_ROOT, path), digestOf(path)]));
}

function isUnchanged(sources: Readonly<Record<string, string>>): boolean {
  return Object.entries(sources).every(([path, digest]) => digestOf(path) === digest);
}

function digestOf(path: string): string {
  try {
    return createHash("sha256").update(Deno.readFileSync(resolve(REPOSITORY_ROOT, path))).digest("hex");
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "missing";
    throw error;
  }
}

/* The cache is a convenience: whatever cannot be read is made again. */
async function readCache(path: string): Promise<CachedBundle | null> {
  try {
    return JSON.parse(await Deno.readTextFile(path));
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof SyntaxError) return null;
    throw error;
  }
}

async function writeCache(path: string, entry: CachedBundle): Promise<void> {
  const temp = await Deno.makeTempFile({ dir: dirname(path), prefix: "bundle-" });
  await Deno.writeTextFile(temp, JSON.stringify(entry));
  await Deno.rename(temp, path);
}
