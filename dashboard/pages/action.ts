/**
 * The pages that an action's button leads to: a form if the command needs input, then a preview with a confirmation
 * question, then the result.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { readRollbackTargets } from "../../fleet/history/rollback_targets.ts";
import { readSkippedVersion } from "../../fleet/kinds/served_versions.ts";
import { familiarName } from "../../fleet/devices/listing/familiar_names.ts";
import { withDetail } from "../../fleet/display/format.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { isStaged } from "../../fleet/kinds/staged.ts";
import type { ResourceOf, StagedResource } from "../../fleet/ports/resource_store.ts";
import {
  type Action,
  type ActionField,
  commandLine,
  formProblem,
  isRemovalPending,
  RESTART,
  type RunCommand,
  shellText,
  START_RUN,
  UNDO_GENERATION,
} from "../model/actions.ts";
import { inFormTerms } from "../model/form_terms.ts";
import type { Visit } from "../model/visit.ts";
import { copyable, lines } from "../parts/blocks.ts";
import { heading, messagePage, type Page } from "../parts/layout.ts";
import { h, KIND_PATHS, logsPath, type MarkupContent, resourcePath, verbatim } from "../parts/markup.ts";

interface ActionRequest {
  readonly action: Action;
  /** The resource to act on. Undefined if the action creates something. */
  readonly target: { readonly kind: ResourceKind; readonly name: string } | undefined;
  readonly run: RunCommand;
}

/**
 * Returns a stamp of the resource's state, which ties a confirmation to the preview that the user saw. The stamp
 * ignores counts. It changes with the spec, the rollout hold or a pending removal, and the user must then confirm
 * again.
 */
function confirmationStamp(resource: ResourceOf[ResourceKind] | undefined): string {
  if (resource === undefined) return "new";
  const rolloutHoldId = isStaged(resource) ? resource.status?.rollout?.hold?.id : undefined;
  const isRemoving = isStaged(resource) && isRemovalPending(resource);
  return [resource.metadata.uid, resource.metadata.generation, rolloutHoldId, isRemoving].join();
}

/** Renders the next step of an action. The command takes effect only if a `posted` form confirms it. */
export async function actionPage(
  visit: Visit,
  { action, run, target }: ActionRequest,
  posted?: URLSearchParams,
): Promise<Page> {
  const { command, destructive, effect, fields = [], label, noDryRun, verb = label } = action;
  const { live } = visit;
  const resource = target && await visit.readStoredResource(target.kind, target.name);
  if (resource === null) return { ...messagePage(404, "Not found", `${target?.name} does not exist.`), isStatic: true };
  const form = posted ?? new URLSearchParams();
  const line = (...flags: string[]) => commandLine(action, target?.name, form, noDryRun ? [] : flags);
  const restart = action === RESTART && resource?.kind === "Device" ? restartParts(resource, form) : undefined;
  const what = restart?.what ?? (target ? `${verb} ${KINDS[target.kind].singular} ${target.name}` : label);
  const origin = action === START_RUN ? "/runs" : "/";
  const back = target ? resourcePath(target.kind, target.name) : origin;
  const output = (text: string) => text !== "" && lines(text.trimEnd().split("\n"));
  const submit = (text: string, style: string, inputs: MarkupContent) =>
    h`<form method="post">${inputs}<p class="controls">
      <button class="button ${style}">${text}</button><a class="button" href="${back}">Cancel</a></p></form>`;
  const typed = fields.filter(({ chosen }) => !chosen);
  const inputForm = typed.length > 0 && submit("Preview", "primary", typed.map((field) => input(field, form)));
  const afterFailure = restart?.afterFailure ?? (inputForm || h`<a class="button" href="${back}">Back</a>`);
  const failure = (text: string) =>
    dialog(422, "That did not work", what, output(inFormTerms(text, typed)), afterFailure);

  if (inputForm && posted === undefined) return dialog(200, what, effect, inputForm);
  const problem = formProblem(action, form);
  if (problem !== undefined) return failure(problem);
  if (form.get("confirmed") === confirmationStamp(resource)) {
    const { ok, text } = await run(line("--yes"));
    const next = target && command.startsWith("delete") ? KIND_PATHS[target.kind] : back;
    return ok
      ? dialog(200, "Done", what, output(text), h`<a class="button primary" href="${next}">Continue</a>`)
      : failure(text);
  }
  const devices = cachedDevices(live);
  const preview = noDryRun ? { ok: true, text: "" } : await run({ ...line("--dry-run"), devices });
  if (!preview.ok) {
    const lacksGeneration = fields.includes(UNDO_GENERATION) && !form.get(UNDO_GENERATION.name);
    const choices = lacksGeneration && resource && isStaged(resource) && await undoChoices(visit, resource, back);
    if (!choices) return failure(preview.text);
    return dialog(200, `${what}?`, "Choose the generation to go back to.", output(preview.text), choices);
  }
  const answers = [...fields.map(({ name }) => [name, form.get(name)] as const), [
    "confirmed",
    confirmationStamp(resource),
  ]]
    .map(([name, value]) => h`<input type="hidden" name="${name}" value="${verbatim(value ?? "")}">`);
  const hasChangedSincePreview = form.has("confirmed");
  return dialog(
    hasChangedSincePreview ? 409 : 200,
    `${what}?`,
    effect,
    hasChangedSincePreview &&
      h`<p class="banner">It has changed since your preview, so this request did nothing. Check again.</p>`,
    output(preview.text),
    h`<p>${copyable(shellText(line().argv))}</p>`,
    submit(`Yes, ${label.toLowerCase()}`, destructive ? "primary danger" : "primary", answers),
  );
}

/**
 * Renders a button for each of the two generations between which `undo` makes the user choose. Returns undefined if
 * there is no such choice, or if the undo would also restore targets, which can lead it to another generation.
 */
async function undoChoices({ live }: Visit, resource: StagedResource, back: string): Promise<MarkupContent> {
  const { fleet } = live;
  const { lastGood } = await readRollbackTargets(resource, fleet);
  if (lastGood === undefined || isRemovalPending(resource)) return undefined;
  const readDevices = async () => cachedDevices(live) ?? await fleet.store.list("Device");
  const { found: skipped } = await readSkippedVersion(resource, lastGood, fleet, readDevices);
  if (skipped === undefined) return undefined;
  const choice = (generation: number, remark: string) =>
    h`<button class="button" name="${UNDO_GENERATION.name}" value="${generation}">Generation ${generation}, ${remark}…</button>`;
  return h`<form method="post"><p class="controls">
    ${choice(skipped.generation, "the newer one")}${choice(lastGood.generation, "the stable one")}
    <a class="button" href="${back}">Cancel</a></p></form>`;
}

/**
 * Returns what the pages of a restart say once its container is known. A help desk knows a device by its host name and
 * site, and its next step after a failure is the log.
 */
function restartParts(
  device: Device,
  form: URLSearchParams,
): { what: string; afterFailure: MarkupContent } | undefined {
  const container = form.get("operand")?.trim();
  if (!container) return undefined;
  const { name } = device.metadata;
  const logs = logsPath(name, container.includes("/") ? { container } : {});
  return {
    what: `Restart ${container} on ${withDetail(`device ${name}`, familiarName(device))}`,
    afterFailure: h`<p class="controls"><a class="button primary" href="${logs}">Show logs</a>
      <a class="button" href="${resourcePath("Device", name)}">Back</a></p>`,
  };
}

/** The devices in the dashboard's cache, unless the cache is incomplete or out of date. */
function cachedDevices(live: Visit["live"]): Device[] | undefined {
  return live.isLoaded && live.oldSinceMs === undefined ? live.devices() : undefined;
}

function dialog(status: NonNullable<Page["status"]>, title: string, lead: string, ...content: MarkupContent[]): Page {
  return { title, status, isStatic: true, body: h`<div class="panel dialog">${heading(title, lead)}${content}</div>` };
}

function input({ hint, label, name, required }: ActionField, form: URLSearchParams): MarkupContent {
  const value = verbatim(form.get(name) ?? "");
  const attributes = h`name="${name}" autocapitalize="none" spellcheck="false" ${required && "required"}`;
  const control = name === "stdin"
    ? h`<textarea ${attributes} rows="16">\n${value}</textarea>`
    : h`<input ${attributes} value="${value}">`;
  return h`<label>${label}${!required && " (optional)"} ${control}<small>${hint}</small></label>`;
}
