/**
 * The pages that an action's button leads to: a form if the command needs input, then a preview with a confirmation
 * question, then the result. The result has an address of its own, so reloading it runs nothing.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { familiarName } from "../../fleet/devices/listing/familiar_names.ts";
import { someNames, withDetail } from "../../fleet/display/format.ts";
import { readRollbackTargets } from "../../fleet/history/rollback_targets.ts";
import { KINDS, qualifiedName } from "../../fleet/kinds/registry.ts";
import { readSkippedVersion } from "../../fleet/kinds/served_versions.ts";
import { isStaged } from "../../fleet/kinds/staged.ts";
import type { YesNeed } from "../../fleet/ports/forecast.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { pause } from "../../lib/async.ts";
import { systemClock } from "../../lib/deadline.ts";
import {
  type Action,
  type ActionField,
  actionPath,
  actionsFor,
  APPLY,
  commandLine,
  type CommandResult,
  formProblem,
  isDeletion,
  isRemovalPending,
  type Manifests,
  namedSubjects,
  RESTART,
  type RunCommand,
  shellText,
  START_RUN,
  UNDO_GENERATION,
} from "../model/actions.ts";
import { inFormTerms } from "../model/form_terms.ts";
import type { LiveFleet } from "../model/live_fleet.ts";
import type { Outdated, Preview, Previews, Proposal } from "../model/previews.ts";
import { queryOf } from "../model/query.ts";
import { readStamps, readStoredResource, type ResourceReader, type Subject } from "../model/stamps.ts";
import { copyable, lines } from "../parts/blocks.ts";
import { heading, type Page, type Redirect } from "../parts/layout.ts";
import {
  h,
  KIND_PATHS,
  logsPath,
  type MarkupContent,
  parseSubject,
  resourcePath,
  verbatim,
  withQuery,
} from "../parts/markup.ts";

/** How long a confirmation waits for its command, in ms, before it leads to a page that says that it is running. */
const RESULT_WAIT_MS = 2_000;

interface ActionRequest {
  readonly url: URL;
  readonly nowMs: number;
  readonly store: ResourceReader;
  /** The whole fleet, which only an action with a dry run needs. */
  readonly live?: LiveFleet;
  readonly action: Action;
  /** The resource to act on. Undefined if the action creates something. */
  readonly target: Subject | undefined;
  readonly previews: Previews;
  /** Who is asking. Nobody else can confirm or see this person's previews. */
  readonly person: string;
  readonly run: RunCommand;
  /** Absent on a dashboard that cannot apply manifests. */
  readonly manifests?: Manifests | undefined;
  /** Set for a person who has no `fleetctl`. */
  readonly hidesCommand?: true;
}

/** Renders the next step of an action. The command takes effect only if a `posted` form confirms its preview. */
export async function actionPage(request: ActionRequest, posted?: URLSearchParams): Promise<Page | Redirect> {
  const { action, person, previews, url } = request;
  const id = posted ? posted.get("confirmed") ?? undefined : queryOf(url, "result") ?? queryOf(url, "edit");
  if (id === undefined) {
    if (posted === undefined && typedFields(action).length > 0) return await firstFormPage(request);
    return await previewPage(request, posted ?? new URLSearchParams());
  }
  const preview = previews.find(id, { path: pathOf(request), person });
  if (preview === undefined) return forgottenPage(request);
  if (posted) return await confirm(request, preview);
  if (queryOf(url, "result") === undefined) return formPage(request, preview.proposal.form);
  return await resultPage(request, preview);
}

async function firstFormPage(request: ActionRequest): Promise<Page> {
  const { action, manifests, store, target, url } = request;
  const subject = target ?? editedSubject(action, url.searchParams);
  const resource = subject && await readStoredResource(store, subject.kind, subject.name);
  if (resource === null) return missingPage(subject);
  const edited = action === APPLY && resource && manifests &&
    { stdin: manifests.textOf(resource), from: queryOf(url, "from") ?? "" };
  return formPage(request, new URLSearchParams(edited || {}));
}

function formPage(request: ActionRequest, form: URLSearchParams): Page {
  return dialog(200, titleOf(request), request.action.effect, inputForm(request, form));
}

/** Renders a preview. If the fleet cannot be read, the page says so and gives back what the person has typed. */
async function previewPage(request: ActionRequest, form: URLSearchParams, notice?: MarkupContent): Promise<Page> {
  try {
    return await questionPage(request, form, notice);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return { ...failurePage(request, { form, title: titleOf(request) }, error.message, notice), status: 503 };
  }
}

/** Runs the action's dry run, and asks for a confirmation. `notice` says why an earlier confirmation did nothing. */
async function questionPage(request: ActionRequest, form: URLSearchParams, notice?: MarkupContent): Promise<Page> {
  const { action, manifests, nowMs, person, previews, store, target } = request;
  const { destructive, effect, fields = [], label } = action;
  // The stamps come first, so that a change during the dry run outdates the preview.
  const inManifest = action === APPLY ? manifests?.subjectsOf(form.get("stdin") ?? "") : undefined;
  const stamps = await readStamps(store, inManifest ?? namedSubjects(action, target, form));
  const resource = target && await readStoredResource(store, target.kind, target.name);
  if (resource === null) return missingPage(target, notice);
  const container = restartedContainer(action, form);
  const title = container && resource?.kind === "Device"
    ? `Restart ${container} on ${withDetail(`device ${resource.metadata.name}`, familiarName(resource))}`
    : titleOf(request);
  // Without a dry run, nothing else would notice that the button's page was out of date.
  const isMoot = action.noDryRun && action.applies && resource &&
    !actionsFor(resource.kind, resource, nowMs).includes(action);
  const problem = isMoot
    ? `"${label}" does not apply to ${qualifiedName(resource.kind, resource.metadata.name)} in its present state`
    : formProblem(action, form, nowMs);
  if (problem !== undefined) return failurePage(request, { form, title }, problem, notice);
  const { command, forecast, ok, prediction, text } = await dryRun(request, form);
  if (!ok) {
    const lacksGeneration = fields.includes(UNDO_GENERATION) && !form.get(UNDO_GENERATION.name);
    const choices = lacksGeneration && resource && isStaged(resource) && await undoChoices(request, resource);
    if (!choices) return failurePage(request, { form, title }, text, notice);
    return dialog(200, `${title}?`, "Choose the generation to go back to.", notice, output(text), choices);
  }
  if (forecast?.hasNoTargets) return failurePage(request, { form, title }, text, notice);
  const { id } = previews.add({ person, path: pathOf(request), title, form, command, stamps, prediction });
  const yesNeed = forecast?.yesNeed;
  const hasTyped = typedFields(action).length > 0 && !container;
  const isDangerous = destructive || Boolean(yesNeed?.undelayed.length);
  return dialog(
    notice ? 409 : 200,
    `${title}?`,
    effect,
    notice,
    output(text),
    yesNeed && banner(yesText(yesNeed)),
    shownCommand(request, command),
    submitForm(request, h`<input type="hidden" name="confirmed" value="${id}">`, {
      text: `Yes, ${label.toLowerCase()}`,
      style: isDangerous ? "primary danger" : "primary",
      cancel: hasTyped ? withQuery(pathOf(request), { edit: id }) : originOf(request),
    }),
  );
}

/** Returns the command that a confirmation will run, and what its dry run prints. */
async function dryRun(
  { action, live, run, target }: ActionRequest,
  form: URLSearchParams,
): Promise<Pick<CommandResult, "ok" | "text" | "forecast"> & Pick<Proposal, "command" | "prediction">> {
  const line = (...flags: string[]) => commandLine(action, target?.name, form, flags);
  if (action.noDryRun) return { command: line(), ok: true, text: "" };
  const attempt = async (...flags: string[]) => {
    const dryRun = { ...line(...flags, "--dry-run"), ...live && { readDevices: () => live.readCurrentDevices() } };
    const result = await run(dryRun);
    const prediction = result.forecast && { dryRun, effects: result.forecast.effects };
    return { ...result, command: line(...flags), prediction };
  };
  // For `apply`, `--yes` does more than skip a question: it gives up the hour in which a removal can be undone.
  if (action !== APPLY) return await attempt("--yes");
  const plain = await attempt();
  return plain.forecast?.yesNeed ? await attempt("--yes") : plain;
}

function yesText({ reasons, undelayed }: YesNeed): string {
  const loss = undelayed.length === 0
    ? "Here --yes only skips the question."
    : `With --yes, devices also remove the containers of ${someNames(undelayed)} at once. You give up the hour in ` +
      "which Undo would keep them. To keep that hour, apply the change of targets by itself.";
  return `The command needs --yes, because ${reasons.join(", and ")}. ${loss}`;
}

async function confirm({ run, store }: ActionRequest, preview: Preview): Promise<Redirect> {
  const ended = new AbortController();
  void preview.confirm(store, run).then(() => ended.abort());
  await pause(systemClock, RESULT_WAIT_MS, ended.signal);
  return { location: `?result=${preview.id}` };
}

async function resultPage(request: ActionRequest, { isConfirmed, outcome, proposal }: Preview): Promise<Page> {
  const { command, form, stamps, title } = proposal;
  if (!isConfirmed) return await previewPage(request, form);
  const shown = shownCommand(request, command);
  switch (outcome?.kind) {
    case undefined: {
      const wait = `${request.action.slowness ?? ""} This page will show the result. Leaving it stops nothing.`;
      const { isStatic: _, ...polling } = dialog(200, "Running…", title, h`<p>${wait}</p>`, shown);
      return polling;
    }
    case "done": {
      const next = h`<a class="button primary" href="${nextPath(request, stamps)}">Continue</a>`;
      return dialog(200, "Done", title, output(outcome.text), shown, h`<p class="controls">${next}</p>`);
    }
    case "failed":
      return failurePage(request, proposal, outcome.text);
    case "outdated": {
      const notice = banner(`${outdatedText(outcome)}, so your confirmation did nothing. Check again.`);
      return await previewPage(request, form, notice);
    }
  }
}

function outdatedText({ cause, changed }: Outdated): string {
  if (cause === "age") return "Your preview was more than an hour old";
  const names = someNames(changed.map(({ kind, name }) => qualifiedName(kind, name)));
  return `${cause === "effects" ? `The effect on the devices of ${names}` : names} changed since your preview`;
}

function failurePage(
  request: ActionRequest,
  { form, title }: Pick<Proposal, "form" | "title">,
  text: string,
  notice?: MarkupContent,
): Page {
  const { action, target } = request;
  const typed = typedFields(action);
  const container = restartedContainer(action, form);
  // After a failed restart, a help desk's next step is the log.
  const logs = container && target && logsPath(target.name, container.includes("/") ? { container } : {});
  const current = editedSubject(action, form) && withQuery(pathOf(request), { from: form.get("from") ?? "" });
  const next = typed.length > 0 && !logs
    ? [
      current && h`<p><a href="${current}" target="_blank">Open the current manifest in a new tab</a></p>`,
      inputForm(request, form),
    ]
    : h`<p class="controls">${
      logs && h`<a class="button primary" href="${logs}">Show logs</a>`
    }<a class="button" href="${originOf(request)}">Back</a></p>`;
  return dialog(422, "That did not work", title, notice, output(inFormTerms(text, typed)), next);
}

function forgottenPage(request: ActionRequest): Page {
  return dialog(
    410,
    "Preview not found",
    titleOf(request),
    h`<p>This request ran nothing. The dashboard has restarted, or the preview is old or somebody else's. If you
      confirmed it earlier, check whether that took effect before you try again.</p>`,
    h`<p class="controls"><a class="button" href="${originOf(request)}">Back</a></p>`,
  );
}

function missingPage(subject: Subject | undefined, notice?: MarkupContent): Page {
  return dialog(404, "Not found", `${subject?.name} does not exist.`, notice);
}

/**
 * Renders a button for each of the two generations between which `undo` makes the user choose. Returns undefined if
 * there is no such choice, or if the undo would also restore targets, which can lead it to another generation.
 */
async function undoChoices(request: ActionRequest, resource: StagedResource): Promise<MarkupContent> {
  const { live } = request;
  if (live === undefined) return undefined;
  const fleet = live.fleet.withoutKeptListings();
  const { lastGood } = await readRollbackTargets(resource, fleet);
  if (lastGood === undefined || isRemovalPending(resource)) return undefined;
  const { found: skipped } = await readSkippedVersion(resource, lastGood, fleet, () => live.readCurrentDevices());
  if (skipped === undefined) return undefined;
  const choice = (generation: number, remark: string) =>
    h`<button class="button" name="${UNDO_GENERATION.name}" value="${generation}">Generation ${generation}, ${remark}…</button>`;
  return h`<form method="post" action="${pathOf(request)}"><p class="controls">
    ${choice(skipped.generation, "the newer one")}${choice(lastGood.generation, "the stable one")}
    <a class="button" href="${originOf(request)}">Cancel</a></p></form>`;
}

function pathOf({ action, target }: ActionRequest): string {
  return actionPath(action, target?.name);
}

function titleOf({ action: { label, verb = label }, target }: ActionRequest): string {
  return target ? `${verb} ${KINDS[target.kind].singular} ${target.name}` : label;
}

/** Returns the path of the page that has the action's button. */
function originOf({ action, target }: ActionRequest, form?: URLSearchParams): string {
  const subject = target ?? (form && editedSubject(action, form));
  return subject ? resourcePath(subject.kind, subject.name) : action === START_RUN ? KIND_PATHS.TaskRun : "/";
}

/** Returns the resource whose "Edit manifest" button has led to a form or its address. */
function editedSubject(action: Action, fields: URLSearchParams): Subject | undefined {
  const { kind, name } = parseSubject(fields.get("from") ?? "");
  return action === APPLY && kind ? { kind, name } : undefined;
}

/** Returns the path of the page that shows what an action has done. */
function nextPath(request: ActionRequest, subjects: readonly Subject[]): string {
  const [first, ...others] = subjects;
  if (first !== undefined && isDeletion(request.action)) return KIND_PATHS[first.kind];
  if (first === undefined || request.target !== undefined) return originOf(request);
  if (others.length === 0) return resourcePath(first.kind, first.name);
  return others.every(({ kind }) => kind === first.kind) ? KIND_PATHS[first.kind] : "/";
}

function typedFields({ fields = [] }: Action): ActionField[] {
  return fields.filter(({ chosen }) => !chosen);
}

function restartedContainer(action: Action, form: URLSearchParams): string | undefined {
  return action === RESTART && form.get("operand")?.trim() || undefined;
}

function dialog(status: NonNullable<Page["status"]>, title: string, lead: string, ...content: MarkupContent[]): Page {
  return { title, status, isStatic: true, body: h`<div class="panel dialog">${heading(title, lead)}${content}</div>` };
}

function shownCommand({ hidesCommand }: ActionRequest, { argv }: Proposal["command"]): MarkupContent {
  return !hidesCommand && h`<p>${copyable(shellText(argv))}</p>`;
}

function output(text: string): MarkupContent {
  return text !== "" && lines(text.trimEnd().split("\n"));
}

function banner(text: string): MarkupContent {
  return h`<p class="banner">${text}</p>`;
}

function submitForm(
  request: ActionRequest,
  inputs: MarkupContent,
  { cancel, style, text }: Record<"cancel" | "style" | "text", string>,
): MarkupContent {
  return h`<form method="post" action="${pathOf(request)}">${inputs}<p class="controls">
    <button class="button ${style}">${text}</button><a class="button" href="${cancel}">Cancel</a></p></form>`;
}

function inputForm(request: ActionRequest, form: URLSearchParams): MarkupContent {
  const inputs = typedFields(request.action).map((field) => input(field, form));
  const hidden = form.has("from") && h`<input type="hidden" name="from" value="${form.get("from") ?? ""}">`;
  return submitForm(request, [hidden, inputs], { text: "Preview", style: "primary", cancel: originOf(request, form) });
}

function input({ hint, label, name, required }: ActionField, form: URLSearchParams): MarkupContent {
  const value = verbatim(form.get(name) ?? "");
  const attributes = h`name="${name}" autocapitalize="none" spellcheck="false" ${required && "required"}`;
  const control = name === "stdin"
    ? h`<textarea ${attributes} rows="16">\n${value}</textarea>`
    : h`<input ${attributes} value="${value}">`;
  return h`<label>${label}${!required && " (optional)"} ${control}<small>${hint}</small></label>`;
}
