/**
 * Findings, with the buttons and commands that answer them.
 *
 * @module
 */
import { ageOf } from "../../fleet/display/format.ts";
import { DEVICE_PROBLEMS } from "../../fleet/devices/health.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import type { ShellCommand } from "../../lib/shell_command.ts";
import { type Action, actionPath, actionsFor, commandLine, shellText } from "../model/actions.ts";
import type { Visit } from "../model/visit.ts";
import { type Content, h, link, type Markup, number, parseSubject, resourcePath, time, withQuery } from "./markup.ts";

export function copyable(command: ShellCommand): Markup {
  // Keeps a narrow screen from breaking an option at its dashes.
  const words = command.split(" ").map((word, index) => h`${index > 0 && " "}<span>${word}</span>`);
  return h`<span class="command"><code>${words}</code>
    <button type="button" data-copy aria-label="Copy ${command}">Copy</button></span>`;
}

function button(action: Action, name: string | undefined, style = action.destructive ? "bad" : ""): Markup {
  return h`<a class="button ${style}" href="${actionPath(action, name)}">${action.label}…</a>`;
}

/** Buttons, or on a read-only dashboard the commands that they stand for. */
export function controls({ canAct }: Visit, actions: readonly Action[], name?: string): Content {
  if (canAct) return h`<p class="controls">${actions.map((action) => button(action, name))}</p>`;
  const commands = actions.map((action) => {
    const required = action.fields?.filter(({ required }) => required) ?? [];
    const placeholders = new URLSearchParams(required.map(({ label, name }) => [name, label.toUpperCase()]));
    return h`<p>${copyable(shellText(commandLine(action, name, placeholders).argv))}</p>`;
  });
  return h`<details class="commands"><summary>Commands</summary>${commands}</details>`;
}

export function findingCard(visit: Visit, finding: Finding): Markup {
  const { code, command, next, since, subject, urgent, what, why } = finding;
  const { kind, name, path, word } = parseSubject(subject);
  const { canAct, live, nowMs } = visit;
  const resource = kind && live.resources(kind).get(name);
  const suggested = (canAct && resource ? actionsFor(kind, resource, nowMs) : [])
    .filter((action) => `${command} ${next}`.includes(`fleetctl ${action.command} ${name}`));
  const devices = devicesPath(finding);
  return h`<article class="finding ${urgent && "urgent"}" data-key="${code} ${subject}">
    <p class="about">
      <span class="tag">${urgent ? "Urgent" : "Can wait"}</span> <span>${word} <b>${link(path, name)}</b></span>
      ${since && h`<span class="since">since ${time(since, nowMs)} (${ageOf(since, nowMs)})</span>`}
    </p>
    <h3>${grouped(what)}</h3>
    <div class="why">${why.map((line) => h`<p>${grouped(line)}</p>`)}</div>
    <p><b>If nobody acts:</b> ${grouped(next)}</p>
    <p class="controls">
      ${suggested.map((action) => button(action, name, urgent ? "primary" : ""))}
      ${devices && h`<a class="button" href="${devices}">Show devices</a>`} ${copyable(command)}
    </p>
  </article>`;
}

/** Adds thousands separators to counts. What follows a colon may quote a device, and stays as it is. */
function grouped(text: string): string {
  const counts = /(?<=^| )[1-9]\d{3,6}(?= (?:of|more|such|that|have|devices)\b)/g;
  return text.replace(/^[^:]*/, (own) => own.replace(counts, (digits) => number(Number(digits))));
}

/** The page that shows what the finding's command would list. */
function devicesPath({ code, command, subject }: Finding): string | undefined {
  const { path = "/devices" } = parseSubject(subject);
  if (code === "SiteSilent") return path;
  if (code === "DevicesSilent") return withQuery(path, { liveness: "Silent" });
  const isOfDevices = subject === "fleet" && code !== "Unreadable" && DEVICE_PROBLEMS.some((one) => one === code);
  if (isOfDevices) return withQuery(path, { finding: code });
  const [, phase] = / --phase (\S+)$/.exec(command) ?? [];
  const [, device] = /^fleetctl describe device (\S+)$/.exec(command) ?? [];
  return phase ? `${withQuery(path, { phase })}#devices` : device && resourcePath("Device", device);
}
