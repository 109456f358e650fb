/**
 * Loads test support from an earlier release's sources.
 *
 * @module
 */
import { globSync } from "node:fs";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";

/** Finds a module by the name of its file, because releases keep their test support in different folders. */
export function importTestSupport(release: EarlierRelease, name: string) {
  const [path, ...others] = globSync(`{testing,tests}/**/${name}`, { cwd: release.source });
  if (path === undefined || others.length > 0) throw new Error(`Cannot find exactly one ${name} in ${release.source}`);
  return importFrom(release, path);
}
