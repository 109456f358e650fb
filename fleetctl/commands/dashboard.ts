/**
 * `fleetctl dashboard`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { Abilities } from "../../dashboard/fleet_router.ts";
import type { Manifests, RunCommand } from "../../dashboard/model/actions.ts";
import { stampCheckingStore } from "../../dashboard/model/stamps.ts";
import { Dashboard } from "../../dashboard/server.ts";
import { aroundWrites } from "../../fleet/history/changes.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import type { Forecast } from "../../fleet/ports/forecast.ts";
import type { OnMalformed, ResourceStore } from "../../fleet/ports/resource_store.ts";
import { mayChangeResources } from "../../fleet/stores/kubernetes/access_review.ts";
import { readOnlyUser } from "../../lib/bus/read_only.ts";
import { createLogger } from "../../lib/log.ts";
import type { ConnectionSettings } from "../connection/settings.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { withExportedLabels } from "../manifest/exported_labels.ts";
import { readManifest } from "../manifest/read_manifest.ts";
import { USERS } from "../nats/accounts.ts";
import { yamlText } from "../render/output.ts";
import { note, plainPaint } from "../render/terminal.ts";
import type { CommandContext, CommandRunner, FleetctlWorld } from "../runner.ts";

const HELP = `
The dashboard listens on 127.0.0.1 until you press Ctrl-C. Its buttons run fleetctl with your login, so keep
the address to yourself. For a team, run 'fleet-operator dashboard'.

Examples:
  fleetctl dashboard
  fleetctl dashboard --port 8471  a fixed port, for 'ssh -L 8471:127.0.0.1:8471'`;

export const MANIFESTS: Manifests = {
  subjectsOf: (text) => readManifest("-", new TextEncoder().encode(text)).inputs.map(({ input }) => input),
  textOf: ({ apiVersion, kind, metadata: { generation, labels = {}, name, resourceVersion, uid }, spec }) =>
    yamlText(
      withExportedLabels({ apiVersion, kind, metadata: { name, labels, uid, resourceVersion, generation }, spec }),
    ),
};

type Fleetctl = (argv: readonly string[], world: FleetctlWorld) => Promise<ExitCode>;

/**
 * Adds `fleetctl dashboard`.
 *
 * @param fleetctl Runs a `fleetctl` command when a user clicks a button on the dashboard
 */
export function addDashboard(root: Command, runner: CommandRunner, fleetctl: Fleetctl): void {
  async function dashboardCommand({ port = 0 }, { fleet, terminal }: CommandContext, signal: AbortSignal) {
    const { settings, world } = runner;
    if (settings === undefined) throw new Error("The dashboard needs the settings of a connection");
    const key = crypto.randomUUID();
    // The dashboard's buttons reuse the connection settings from startup, so that they act on the fleet that the page
    // shows even if the configuration file changes later.
    const run = commandsOf(fleetctl, { ...world, resolveConnection: async () => settings }, fleet);
    await using dashboard = new Dashboard({
      host: "127.0.0.1",
      port,
      fleetName: URL.parse(settings.servers[0] ?? "")?.hostname || "fleet",
      personal: { key, run, manifests: MANIFESTS, ...await abilitiesOf(settings) },
      log: createLogger({ level: "warn", format: "human" }),
    });
    await terminal.out(`http://127.0.0.1:${dashboard.port}/?key=${key}\n`);
    await note(terminal, "open this address in a browser; press Ctrl-C to stop");
    await dashboard.show(fleet, signal);
    return EXIT.ok;
  }
  root.command("dashboard").description("serve a live web page of the fleet on this machine")
    .option("--port <number>", "listen on this port (default: any free one)", parsePort)
    .addHelpText("after", HELP)
    .action((options: { port?: number }) => runner.runUntilInterrupted(dashboardCommand, options));
}

/** Finds out what the logins may do. In doubt it allows an action, whose command then explains any refusal. */
async function abilitiesOf({ auth, cluster, timeoutMs }: ConnectionSettings): Promise<Abilities> {
  const isViewer = readOnlyUser(auth) !== undefined;
  const isOperator = auth.kind === "password" && auth.user === USERS.operator;
  const canAct = cluster === undefined
    ? !isViewer
    : await mayChangeResources(cluster, timeoutMs).catch((error) => isFleetError(error) || Promise.reject(error));
  return { canAct, canSupport: !isViewer && !isOperator };
}

function parsePort(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new InvalidArgumentError("Expected a number from 0 to 65535.");
}

/** Returns what runs the commands of a dashboard's buttons. Their dry runs share the connection of `fleet`. */
export function commandsOf(fleetctl: Fleetctl, world: FleetctlWorld, fleet: FleetAccess): RunCommand {
  return async ({ argv, readDevices, stamps = [], stdin }) => {
    let forecast: Forecast | undefined;
    const printed = { output: "", notes: "", text: "" };
    const printTo = (stream: "output" | "notes") => async (more: string) => {
      printed[stream] += more;
      printed.text += more;
    };
    const exitCode = await fleetctl(argv, {
      ...world,
      terminal: {
        out: printTo("output"),
        err: printTo("notes"),
        width: null,
        paint: plainPaint,
        errIsTerminal: false,
        canAsk: false,
        confirm: async () => null,
      },
      isPage: true,
      onForecast: readDevices && ((found) => forecast = found),
      readInput: async () => new TextEncoder().encode(stdin),
      async openFleet(settings, onMalformed) {
        if (readDevices) return forDryRun(fleet, readDevices, onMalformed);
        const opened = await world.openFleet(settings, onMalformed);
        return { ...opened, store: stampCheckingStore(opened.store, stamps) };
      },
    });
    return { ok: exitCode === EXIT.ok, ...printed, forecast };
  };
}

/** Lends the dashboard's connection to a dry run, which reads everything afresh and cannot close the connection. */
function forDryRun(fleet: FleetAccess, readDevices: () => Promise<Device[]>, onMalformed: OnMalformed): FleetAccess {
  let devices: Promise<Device[]> | undefined;
  const list = ((kind, onSkipped) =>
    kind === "Device" ? devices ??= readDevices() : fleet.store.list(
      kind,
      onSkipped ?? (({ name, problem }) => onMalformed(kind, name, problem)),
    )) as ResourceStore["list"];
  const store = { ...aroundWrites(fleet.store, (_kind, _name, write) => write()), list };
  return { ...fleet.withoutKeptListings(), store, close: async () => {} };
}
