/**
 * `fleetctl nats init`
 *
 * @module
 */
import { join, resolve } from "node:path";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import { kebab } from "../../fleet/display/format.ts";
import { writtenText } from "../../lib/config/written_text.ts";
import { certificatesIn } from "../../lib/http/trusted_authorities.ts";
import type { FleetctlWorld } from "./runner.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { note } from "../render/terminal.ts";
import { certificateProblem } from "../nats/certificates.ts";
import { PLAN_FILE, SITE_TLS, writeControlFiles } from "../nats/control_files.ts";
import { Folder } from "../nats/folder.ts";
import { type Plan, plan as planDecoder, PLAN_DEFAULTS } from "../nats/plan.ts";

interface InitOptions extends Partial<Plan> {
  readonly dir: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly dryRun?: boolean;
}

const usage = (message: string) => new FleetError(message, { code: "E_USAGE" });

export async function initCommand(options: InitOptions, world: FleetctlWorld): Promise<ExitCode> {
  const folder = new Folder(options.dir);
  const plan = planOf(folder, options);
  await copySiteCertificate(folder, plan, options, world);
  await writeControlFiles(folder, plan, Date.now());
  if (!options.dryRun) await folder.save();
  for (const [name, text] of folder.changes) {
    const change = `${text === null ? "remove" : "write"} ${join(folder.path, name)}`;
    await world.terminal.out(`${options.dryRun ? "would" : "+"} ${change}\n`);
  }
  if (folder.changes.size === 0) await note(world.terminal, `${folder.path} is up to date`);
  return EXIT.ok;
}

/** Options override the folder's plan, which overrides the defaults. */
function planOf(folder: Folder, options: InitOptions): Plan {
  const before = folder.json(PLAN_FILE, planDecoder);
  if (before === null && options.host === undefined) {
    throw usage("--host is required the first time: the name or address at which devices reach the server");
  }
  const merged = { ...PLAN_DEFAULTS, targetDir: folder.path, ...before, ...options };
  try {
    return planDecoder({ ...merged, dataDir: resolve(merged.dataDir), targetDir: resolve(merged.targetDir) }, "");
  } catch (error) {
    if (!isFleetError(error)) throw error;
    throw usage(error.message.replace(/^(\w+)(?:\[\d+\])?/, (_all, field) => `--${kebab(field)}`));
  }
}

async function copySiteCertificate(
  folder: Folder,
  plan: Plan,
  { tlsCert, tlsKey, tlsCa }: InitOptions,
  world: FleetctlWorld,
): Promise<void> {
  const read = async (file: string) => writtenText(await world.readInput(file));
  if (tlsCa !== undefined) {
    // Only the certificates: this file goes to every device, and the source may also hold a key.
    const certificates = certificatesIn(await read(tlsCa));
    if (certificates.length === 0) throw usage(`--tls-ca: ${tlsCa} contains no PEM certificate`);
    folder.write(SITE_TLS.ca, certificates.join(""));
  }
  if (tlsCert === undefined && tlsKey === undefined) return;
  if (tlsCert === undefined || tlsKey === undefined) throw usage("--tls-cert and --tls-key must be used together");
  const site = { cert: await read(tlsCert), key: await read(tlsKey) };
  const problem = await certificateProblem(site, plan.host, Date.now());
  if (problem !== null) throw usage(`--tls-cert: ${problem}`);
  folder.write(SITE_TLS.key, site.key);
  folder.write(SITE_TLS.cert, site.cert);
}
