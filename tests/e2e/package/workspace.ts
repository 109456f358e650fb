/**
 * A temporary folder with a Git repository of this tree, its tarball, and the caches of npm and deno.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { bundleProgram, cacheDirOf, DEFAULT_CACHE_DIR, REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { buildPackage } from "../../../build/package.ts";
import { PROGRAMS } from "../../../build/programs.ts";
import { SIMULATED_UPDATER } from "../../../demo/simulation/simulated_machines.ts";
import manifest from "../../../package.json" with { type: "json" };
import { runProgram } from "../../../testing/run_program.ts";

/** Every clone would otherwise compress the whole tree, and search it for deltas. */
const GIT_CONFIG = `[core]
compression = 0
[pack]
window = 0
[user]
name = test
email = test@example.invalid
[commit]
gpgSign = false
`;

export class Workspace implements Disposable {
  readonly root = Deno.makeTempDirSync({ prefix: "package-" });
  readonly repository = join(this.root, "repository");
  /** Where the package is built and packed. */
  readonly clone = join(this.root, "project", "clone");
  readonly tarball = join(this.clone, `nationtech-harmony-fleet-${manifest.version}.tgz`);
  readonly env = {
    NO_COLOR: "1",
    DENO_DIR: join(this.root, "deno-cache"),
    npm_config_cache: join(this.root, "npm-cache"),
    npm_config_prefer_offline: "true",
    npm_config_audit: "false",
    npm_config_update_notifier: "false",
  };

  /** Copies the tree instead of cloning it, so that uncommitted changes are tested too. */
  async commit(): Promise<void> {
    const listed = await this.run(REPOSITORY_ROOT, "git", "ls-files", "--cached", "--others", "--exclude-standard");
    for (const path of listed.split("\n")) {
      if (existsSync(join(REPOSITORY_ROOT, path))) cpSync(join(REPOSITORY_ROOT, path), join(this.repository, path));
    }
    const git = (...args: string[]) => this.run(this.repository, "git", ...args);
    await git("init");
    await Deno.writeTextFile(join(this.repository, ".git", "config"), GIT_CONFIG, { append: true });
    await git("add", ".");
    await git("commit", "-m", "Tree");
  }

  /** Builds the package in a clone and makes the tarball. Without a registry, it builds with this tree's tools. */
  async pack(hasRegistry: boolean): Promise<void> {
    await this.commit();
    await this.run(this.root, "git", "clone", `file://${this.repository}`, this.clone);
    if (hasRegistry) {
      await this.#lendBundles();
      await this.run(this.clone, Deno.execPath(), "task", "package");
    } else await buildPackage(join(this.clone, "dist", "package"));
    // Before version 11, npm runs `prepare` despite --ignore-scripts, which would need the network.
    await this.run(this.clone, "npm", "pack", "--ignore-scripts", "--script-shell=true");
  }

  /**
   * Gives the clone the bundles that other tests need anyway. It still fetches the bundler and bundles the demo, and npm's
   * install from Git makes every bundle anew.
   */
  async #lendBundles(): Promise<void> {
    for (const { name, entryPoint } of [...Object.values(PROGRAMS), SIMULATED_UPDATER]) {
      await bundleProgram({ name, entryPoint });
      cpSync(join(DEFAULT_CACHE_DIR, `${name}.json`), join(cacheDirOf(Deno.realPathSync(this.clone)), `${name}.json`));
    }
  }

  /** A new folder with only these files. */
  folder(files: Readonly<Record<string, string>> = {}): string {
    const folder = Deno.makeTempDirSync({ dir: this.root });
    for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(join(folder, name), text);
    return folder;
  }

  /** Returns the trimmed output. Rejects with the error output if the command fails. */
  async run(cwd: string, ...[program = "", ...args]: string[]): Promise<string> {
    return (await runProgram(program, args, { cwd, env: this.env })).trim();
  }

  /** An npm registry on loopback that has only the tarball. */
  serveTarball(): Deno.HttpServer<Deno.NetAddr> {
    const bytes = Deno.readFileSync(this.tarball);
    const integrity = `sha512-${createHash("sha512").update(bytes).digest("base64")}`;
    const { name, version } = manifest;
    return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
      if (url.endsWith(".tgz")) return new Response(bytes);
      const dist = { tarball: new URL("/package.tgz", url), integrity };
      return Response.json({ name, "dist-tags": { latest: version }, versions: { [version]: { ...manifest, dist } } });
    });
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.root, { recursive: true });
  }
}
