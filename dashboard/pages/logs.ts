/**
 * A device's logs, as `fleetctl logs` prints them. The page never refreshes by itself, because every answer costs the
 * device traffic.
 *
 * @module
 */
import { type ContainerPath, HOST_LOGS, type HostLogName } from "../../contracts/containers/logs.ts";
import { printableLogLine } from "../../lib/printable.ts";
import { type ActionField, commandLine, type RunCommand, shellText } from "../model/actions.ts";
import { inFormTerms } from "../model/form_terms.ts";
import { queryOf } from "../model/query.ts";
import { copyable, noteBanners } from "../parts/blocks.ts";
import { heading, type Page } from "../parts/layout.ts";
import { h, link, logsPath, type MarkupContent, remark, resourcePath, verbatim } from "../parts/markup.ts";

/** The form fields that limit which lines are read. Each is an option of `fleetctl logs`, which checks its value. */
const LIMITS: readonly ActionField[] = [
  { name: "since", label: "Since", hint: "15m, 2h or 1d" },
  { name: "until", label: "Until", hint: "2027-01-31T12:00Z" },
  { name: "tail", label: "Last lines" },
];
/**
 * Default number of lines. It also applies with `--since`, where the command would otherwise fetch every line, which
 * may be megabytes.
 */
const TAIL_DEFAULT = "200";
/** Maximum number of lines, because both the server and the browser keep the whole page in memory. */
const TAIL_MAX = 10_000;
const LOGS = {
  command: "logs",
  options: ["--timestamps"],
  fields: [{ name: "operand", label: "Container" }, { name: "host", label: "Host" }, ...LIMITS],
};

/** Only `fleetctl` has this option. A help desk always waits long enough for a slow link. */
const TIMEOUT: ActionField = { name: "timeout", label: "Timeout", hint: "60s" };

const HOST_LOG_CONTENTS: Readonly<Record<HostLogName, string>> = {
  agent: "The agent's lines in the host's journal, including its earlier runs and how each ended.",
  updater: "The lines of the updater, which installs agents and starts system upgrades.",
  "system-upgrade": "What apt and dpkg printed while they changed packages, and the log of the upgrade trial.",
  kernel: "The kernel's lines, such as those about disks, or about a process killed for lack of memory.",
};
const AGENT_LOG_CONTENT = 'The agent\'s own lines since it last started. After a crash, see "host: agent".';

interface LoggingDevice {
  readonly name: string;
  readonly hostName: string | undefined;
  readonly containers: readonly ContainerPath[];
}

export async function logsPage(
  device: LoggingDevice,
  { canAct, hidesCommand, url }: { readonly canAct: boolean; readonly hidesCommand?: true; readonly url: URL },
  run: RunCommand,
): Promise<Page> {
  const { hostName, name } = device;
  const [container, host, previous] = ["container", "host", "previous"].map((key) => queryOf(url, key));
  const form = new URLSearchParams(url.searchParams);
  form.set("operand", container ?? "");
  const tail = queryOf(url, "tail") ?? TAIL_DEFAULT;
  form.set("tail", tail === "all" || Number(tail) > TAIL_MAX ? `${TAIL_MAX}` : tail);
  const timeout = canAct ? [TIMEOUT] : [];
  const fields = [...LOGS.fields, ...timeout];
  const command = commandLine({ ...LOGS, fields }, name, form, previous ? ["--previous"] : []);
  const { notes, ok, output } = await run(command);

  const containers = device.containers.map(({ deployment, name }) => `${deployment}/${name}`);
  const tab = (text: string, to: { container?: string; host?: string }) =>
    h`<a href="${logsPath(name, to)}" ${
      to.container === container && to.host === host && h`aria-current="true"`
    }>${text}</a>`;
  const tabs = [
    containers.map((container) => tab(container, { container })),
    tab("agent", {}),
    HOST_LOGS.map((host) => tab(`host: ${host}`, { host })),
  ];
  const inputs = [
    container && h`<input type="hidden" name="container" value="${container}">`,
    host && h`<input type="hidden" name="host" value="${host}">`,
    [...LIMITS, ...timeout].map(({ hint, label, name }) =>
      h`<label>${label} <input name="${name}" value="${form.get(name) ?? ""}" placeholder="${hint}" size="12"
        autocapitalize="none"></label>`
    ),
    (container || host) && h`<label class="check"><input type="checkbox" name="previous" ${previous && "checked"}>
      Previous ${host ? "boot" : "container"}</label>`,
  ];
  const hostLog = HOST_LOGS.find((known) => known === host);
  const content = hostLog ? HOST_LOG_CONTENTS[hostLog] : !container && !host && AGENT_LOG_CONTENT;
  const title = `Logs of ${name}`;
  const back = link(resourcePath("Device", name), hostName ?? name);
  const body = h`${heading(title, ["Device ", back])}
    <div class="panel" id="logs">
      <nav class="counts tabs" aria-label="Logs">${tabs}</nav>
      ${content && remark(content)}
      <form class="filter">${inputs}<button class="button primary">Read again</button></form>
      ${noteBanners(inFormTerms(notes, [...fields, { name: "previous", label: "Previous" }]))}
      ${(ok || output !== "") && logLines(output)}
      ${!hidesCommand && h`<p>${copyable(shellText(command.argv))}</p>`}
    </div>`;
  return { title, body, isStatic: true, status: ok ? 200 : 422 };
}

function logLines(output: string): MarkupContent {
  if (output === "") return remark("No lines.");
  // Use `verbatim` to keep the tabs that indent stack traces. The `h` template would show them as escape sequences.
  const text = verbatim(output.split("\n").map(printableLogLine).join("\n"));
  return h`<div class="log" tabindex="0" role="group" aria-label="Log lines"><pre>${text}</pre></div>`;
}
