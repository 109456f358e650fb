/**
 * `fleetctl status`
 *
 * @module
 */
import type { Command } from "commander";
import { type Block, numberColumn, section, tableBlock } from "../../fleet/display/blocks.ts";
import { age, counted, instantWithAge } from "../../fleet/display/format.ts";
import { waitingText } from "../../fleet/display/waiting_text.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import { readAllButImages, withImages } from "../../fleet/status/read_view.ts";
import { headline, IF_IT_HAD_DEVICES, statesText, type StatusReport, statusReport } from "../../fleet/status/report.ts";
import { printable, printableJson, redactedJson } from "../../lib/printable.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { renderDescription } from "../render/description.ts";
import { note, withProgress } from "../render/terminal.ts";
import { wrapAfterPrefix } from "../render/wrap.ts";
import { type Layout } from "../render/table.ts";
import { outputOption, type OutputOptions } from "../arguments.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";
import { withFamiliarNames } from "../../fleet/devices/listing/familiar_names.ts";

const HELP = `
Exits with ${EXIT.urgent} if a problem is urgent, and with 0 if there are no problems or all of them can wait.

Examples:
  fleetctl status
  fleetctl status --quiet  for cron, which mails any output
  fleetctl status -o json  also lists sites and progress curves`;

interface StatusOptions extends OutputOptions {
  readonly quiet?: boolean;
}

export function addStatus(root: Command, runner: CommandRunner): void {
  root.command("status").description("list the fleet's problems, urgent ones first")
    .option("-q, --quiet", "print nothing unless something is urgent")
    .addOption(outputOption(["table", "json"]))
    .addHelpText("after", HELP)
    .action((options: StatusOptions) => runner.runConnected(statusCommand, options));
}

async function statusCommand(
  { output, quiet }: StatusOptions,
  { fleet, malformed = new Map(), terminal }: CommandContext,
): Promise<ExitCode> {
  const read = async () => {
    const reading = await readAllButImages(fleet);
    for (const [name, problem] of malformed) reading.view.unreadable.set(name, problem);
    const willPrint = !quiet || isUrgent(statusReport(reading.view, fleet.nowMs()));
    return willPrint ? await withImages(reading, fleet) : undefined;
  };
  const reading = await (quiet ? read() : withProgress(terminal, "reading the fleet", read));
  if (reading === undefined) return EXIT.ok;
  const { unchecked, view } = reading;
  const hasGaps = unchecked.length > 0 || malformed.size > 0 || fleet.isStoreUnused === true;
  const report = statusReport(view, fleet.nowMs());
  const urgent = isUrgent(report);
  if (quiet && !urgent) return EXIT.ok;
  for (const problem of unchecked) await note(terminal, `warning: the report may be incomplete: ${problem}`);
  const isPipe = terminal.width === null;
  const findings = isPipe ? report.findings : report.findings.map((one) => withFamiliarNames(one, view.devices));
  await terminal.out(
    output === "json"
      ? printableJson(redactedJson({ urgent, ...report, unchecked }))
      : render({ ...report, findings }, hasGaps, terminal),
  );
  return urgent ? EXIT.urgent : EXIT.ok;
}

function isUrgent({ findings }: StatusReport): boolean {
  return findings.some(({ urgent }) => urgent);
}

function render(report: StatusReport, hasGaps: boolean, layout: Layout): string {
  const { paint, width } = layout;
  const { at, devices, findings, liveness, underWay, upcoming } = report;
  const nowMs = Date.parse(at);
  const { now = [], later = [] } = Object.groupBy(findings, ({ urgent }) => urgent ? "now" : "later");
  const { text, tone } = headline(report, hasGaps);
  const waiting = later.length === 0 ? "" : ` ${counted(later.length, "thing")} can wait until morning.`;
  const group = (title: string, listed: Finding[]) =>
    listed.length === 0
      ? ""
      : `\n${paint(title, "strong")}\n${listed.map((one) => renderFinding(one, nowMs, layout)).join("\n")}`;
  const fromNow = (time: string) => `in ${age(Date.parse(time) - nowMs)}`;
  const blocks: Block[] = [
    section(
      "Under way",
      tableBlock(underWay, [
        { title: "NAME", cell: ({ subject }) => subject },
        { title: "STATE", cell: ({ state }) => state },
        { title: "DONE", align: "right", cell: ({ succeeded, targets }) => `${succeeded}/${targets}` },
        numberColumn("FAILED", ({ failed }) => failed, "bad"),
        { title: "ENDS AT THIS PACE", cell: ({ estimatedEnd }) => estimatedEnd && fromNow(estimatedEnd) },
        { title: "WAITING FOR", isSparse: true, cuttable: true, cell: ({ waitingFor }) => waitingText(waitingFor) },
      ]),
    ),
    section("Coming up", {
      lines: upcoming.map(({ at, event, subject }) => `${at} (${fromNow(at)}) ${event} of ${subject}`),
    }),
  ];
  const online = `${liveness.Online} of ${counted(devices, "device")} online${statesText(report)}`;
  const isEmpty = devices === 0 && now.length === 0 && !hasGaps;
  const summary = paint(`${text}.`, tone) + (isEmpty ? ` ${IF_IT_HAD_DEVICES}.${waiting}` : `${waiting} ${online}.`);
  return wrapAfterPrefix("", summary, width) +
    group("Now:", now) + group("Can wait until morning:", later) +
    renderDescription({ data: {}, blocks, advice: [] }, layout);
}

function renderFinding(
  { code, command, next, since, subject, urgent, what, why }: Finding,
  nowMs: number,
  { paint, width }: Layout,
): string {
  const line = (label: string, text: string) => wrapAfterPrefix(`    ${label.padEnd(7)}`, printable(text), width);
  const title = `${paint(printable(subject), urgent ? "bad" : "busy")}: ${printable(what)}`;
  return [
    wrapAfterPrefix("  ", `${title} ${paint(`(${code})`, "faint")}`, width),
    ...why.map((text, index) => line(index === 0 ? "Why:" : "", text)),
    since === undefined ? "" : line("Since:", instantWithAge(since, nowMs)),
    line("Next:", next),
    line("Run:", command),
  ].join("");
}
