/**
 * The licenses of the npm packages in a bundle. They must accompany every copy, and minifying drops them.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { REPOSITORY_ROOT, runDeno } from "./bundle.ts";
import type { Program } from "./programs.ts";

export const NOTICES_FILE = "THIRD-PARTY-NOTICES.txt";

const INTRODUCTION = `The programs of Harmony Fleet include code from the npm packages below, if any.
Deno, which runs them and is part of compiled programs, has its own license:
https://github.com/denoland/deno/blob/main/LICENSE.md
`;

const NATS_SERVER_NOTICE =
  `nats-server is Copyright The NATS Authors, and is distributed unchanged under the license below.
Its source is at https://github.com/nats-io/nats-server, where DEPENDENCIES.md lists the licenses of its Go modules.
`;

/** The license of the nats-server in a release folder. Its terms are those of Apache 2.0, like our own. */
export async function natsServerLicense(): Promise<string> {
  const ours = await Deno.readTextFile(join(REPOSITORY_ROOT, "LICENSE"));
  return NATS_SERVER_NOTICE + ours.replace(/(?<=END OF TERMS AND CONDITIONS\n).*/s, "");
}

/** From `deno info --json`. `npmPackages` has the whole lock file, including what only tests use. */
interface Graph {
  readonly modules: readonly { npmPackage?: string }[];
  readonly npmPackages: Readonly<Record<string, { dependencies: string[]; localPath: string }>>;
}

/** @throws {Error} if a package that the programs import, directly or not, has no license file */
export async function thirdPartyNotices(programs: readonly Pick<Program, "entryPoint">[]): Promise<string> {
  const sections = new Map<string, string>();
  for (const { entryPoint } of programs) {
    const graph: Graph = JSON.parse(await runDeno(Deno.execPath(), ["info", "--json", entryPoint]));
    const ids = new Set(graph.modules.flatMap(({ npmPackage }) => npmPackage ?? []));
    for (const id of ids) {
      const found = graph.npmPackages[id];
      if (found === undefined) throw new Error(`Cannot read the license of ${id}: deno does not list the package`);
      for (const dependency of found.dependencies) ids.add(dependency);
      sections.set(id, `===== ${id} =====\n\n${licenseText(found.localPath)}`);
    }
  }
  return [INTRODUCTION, ...[...sections.values()].sort()].join("\n");
}

function licenseText(folder: string): string {
  const names = readdirSync(folder).filter((name) => /licen[cs]e|notice|copying/i.test(name)).sort();
  if (names.length === 0) throw new Error(`Cannot ship ${folder}: it has no license file`);
  return names.map((name) => `${Deno.readTextFileSync(join(folder, name)).trimEnd()}\n`).join("\n");
}
