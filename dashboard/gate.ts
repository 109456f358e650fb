/**
 * The gate through which every request to a team's dashboard passes. It finds out who asks, and hands the request to
 * the API, to the scoped pages or to the pages of the whole fleet.
 *
 * It is no middleware, so that no route can come before it, and no spelling of a path can miss it.
 *
 * @module
 */
import { type AccessRule, accessRuleKey } from "../contracts/access/access_rule.ts";
import { errorText, FleetError } from "../contracts/core/errors.ts";
import { ruleKeyOfToken } from "../fleet/access_rules/api_tokens.ts";
import { systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import { admitPerson, admitProgram, type Refusal } from "./access/admission.ts";
import { type Failure, failureOf } from "./access/http_status.ts";
import { RateLimit, REQUESTS_PER_SECOND } from "./model/rate_limit.ts";
import { RuleReader } from "./access/rule_reader.ts";
import { ScopedFleet, type SupportSource } from "./access/scoped_fleet.ts";
import { OPENAPI_PATH, openApiDocument } from "./api/openapi.ts";
import { answerApi, errorResponse } from "./api/router.ts";
import { type FleetPages, OPEN_PATHS, READER, type Visitor } from "./fleet_router.ts";
import {
  bearerToken,
  crossSiteProblem,
  FOREIGN_HOST,
  hasLoopbackName,
  isForApi,
  proxiedPerson,
  sentPath,
} from "./guards.ts";
import type { Caller, HelpDesk } from "./model/help_desk.ts";
import type { LiveFleet } from "./model/live_fleet.ts";
import { frame, messagePage, pageResponse } from "./parts/layout.ts";
import { scopedRouter } from "./scoped/router.ts";

/** How long a program should wait after an outage's answer, in seconds. */
const OUTAGE_RETRY_SECONDS = 5;

export interface GateOptions {
  /** The name that distinguishes this fleet from others, in each page's header and title. */
  readonly fleetName: string;
  /** Lets a team's dashboard, which is otherwise read-only, offer logs, usage and restarts. */
  readonly helpDesk?: { readonly proxySecret: string; readonly desk: HelpDesk } | undefined;
  /** Whether to accept any host name, and not only loopback. */
  readonly behindProxy?: boolean;
  /** Whether pages are only for people who have an active access rule. */
  readonly requireAccessRules?: boolean;
  readonly log: Logger;
}

const TITLES: Partial<Record<number, string>> = {
  403: "Not allowed",
  404: "Not found",
  429: "Too many requests",
  503: "Cannot read the fleet",
};

export class Gate {
  readonly rules = new RuleReader();
  readonly #options: GateOptions;
  readonly #fleetPages: FleetPages;
  readonly #scopedPages: ReturnType<typeof scopedRouter>;
  readonly #rateLimit = new RateLimit();
  readonly #openApi = JSON.stringify(openApiDocument());

  constructor(options: GateOptions, fleetPages: FleetPages) {
    this.#options = options;
    this.#fleetPages = fleetPages;
    this.#scopedPages = scopedRouter(options.fleetName);
  }

  /** @param live Undefined until the dashboard has reached NATS */
  async answer(request: Request, live: LiveFleet | undefined): Promise<Response> {
    const isApi = isForApi(request);
    const refuse = (refusal: Refusal | Failure) => isApi ? apiRefusal(refusal) : this.#refusalPage(request, refusal);
    try {
      const answer = await (isApi ? this.#answerProgram(request, live) : this.#answerPerson(request, live));
      return answer instanceof Response ? answer : refuse(answer);
    } catch (error) {
      const failure = failureOf(error);
      if (failure.status === 500) {
        this.#options.log.state("gate", "cannot answer", { error: errorText(error) }, "error");
      }
      return refuse(failure);
    }
  }

  async #answerProgram(request: Request, live: LiveFleet | undefined): Promise<Response | Refusal> {
    if (!this.#acceptsHost(request)) return errorResponse({ status: 421, code: "E_USAGE", message: FOREIGN_HOST });
    const path = sentPath(request);
    // The document says nothing about the fleet, and tells a program how to send its token.
    if (path === OPENAPI_PATH && request.method === "GET") {
      return new Response(this.#openApi, { headers: { "content-type": "application/json" } });
    }
    const token = bearerToken(request);
    const key = ruleKeyOfToken(token);
    const facts = key === undefined ? undefined : await this.rules.factsOf(key, live);
    const admission = admitProgram(token, facts, live?.fleet.nowMs() ?? Infinity);
    if (admission.kind === "refused") return admission.refusal;
    return await answerApi(this.#enter(admission.rule, live, "api"), request, path);
  }

  async #answerPerson(request: Request, live: LiveFleet | undefined): Promise<Response | Refusal> {
    const { helpDesk, requireAccessRules = false } = this.#options;
    const isRead = request.method === "GET" || request.method === "HEAD";
    if (isRead && OPEN_PATHS.includes(sentPath(request))) return await this.#fleetPages(request, undefined);
    if (!this.#acceptsHost(request)) return new Response(`${FOREIGN_HOST}\n`, { status: 421 });
    const { name, unproven } = proxiedPerson(request, helpDesk?.proxySecret);
    const facts = name === undefined ? undefined : await this.rules.factsOf(accessRuleKey(name), live);
    const hasToken = ruleKeyOfToken(bearerToken(request)) !== undefined;
    const admission = admitPerson({ hasToken, unproven, facts, requireAccessRules });
    if (admission.kind === "refused") return admission.refusal;
    if (admission.kind === "unruled") {
      return await this.#fleetPages(request, this.#supporter({ name: name ?? "", command: "dashboard" }, unproven));
    }
    const { rule } = admission;
    const fleet = this.#enter(rule, live, "dashboard", unproven);
    if (rule.allDevices) {
      const caller = { name: rule.name, command: "dashboard", hasRule: true } as const;
      return await this.#fleetPages(request, rule.role === "help-desk" ? this.#supporter(caller, unproven) : READER);
    }
    const crossSite = isRead ? undefined : crossSiteProblem(request);
    if (crossSite !== undefined) return { status: 403, code: "E_FORBIDDEN", message: crossSite };
    return await this.#scopedPages.fetch(request, { fleet });
  }

  #acceptsHost(request: Request): boolean {
    return this.#options.behindProxy || hasLoopbackName(request);
  }

  /**
   * Counts an admitted request, and returns the part of the fleet that it may see.
   *
   * @throws {FleetError} `E_RATE_LIMIT`
   */
  #enter(rule: AccessRule, live: LiveFleet | undefined, command: Caller["command"], unproven?: string): ScopedFleet {
    if (live === undefined) throw new Error("A rule was admitted without a fleet");
    if (!this.#rateLimit.take(rule.name, systemClock.monotonicMs())) {
      const message = `Cannot answer: ${rule.name} sends more than ${REQUESTS_PER_SECOND} requests a second`;
      throw new FleetError(message, { code: "E_RATE_LIMIT" });
    }
    return new ScopedFleet(live, rule, this.#supportFor({ name: rule.name, command, hasRule: true }, unproven));
  }

  #supportFor(caller: Caller, unproven: string | undefined): SupportSource {
    const off = (code: string, cause: string) =>
      new FleetError(`Logs, usage and restarts are off, because ${cause}`, { code });
    const { helpDesk } = this.#options;
    if (helpDesk === undefined) {
      return off("E_HELP_DESK_OFF", "dashboard.json has no helpDesk; 'fleetctl nats init --help-desk' adds it");
    }
    return unproven === undefined ? (device) => helpDesk.desk.supportOf(caller, device) : off("E_FORBIDDEN", unproven);
  }

  /** A visitor of the whole fleet, who gets logs, usage and restarts if the dashboard can offer them. */
  #supporter(caller: Caller, unproven: string | undefined): Visitor {
    if (this.#options.helpDesk === undefined && !caller.hasRule) return READER;
    const support = this.#supportFor(caller, unproven);
    if (support instanceof FleetError) return { ...READER, note: support.message };
    return { canAct: false, canSupport: true, actor: { person: caller.name, runOn: (device) => support(device).run } };
  }

  #refusalPage(request: Request, { message, status }: Refusal | Failure): Response {
    const page = messagePage(status, TITLES[status] ?? "Cannot show this page", `${message}.`);
    // A page that polls ends up reloading itself, which would submit the form again.
    const shown = request.method === "POST" ? { ...page, isStatic: true } as const : page;
    // The link helps whoever has followed an address of the whole fleet's pages, or of another region's device.
    const tabs = [["/devices", "Devices"]] as const;
    return pageResponse(frame(shown, { fleetName: this.#options.fleetName, tabs }), new URL(request.url), shown);
  }
}

function apiRefusal(refusal: Refusal | Failure): Response {
  const headers: Partial<Record<number, Record<string, string>>> = {
    401: { "www-authenticate": "Bearer" },
    429: { "retry-after": "1" },
    503: { "retry-after": `${OUTAGE_RETRY_SECONDS}` },
  };
  return errorResponse(refusal, headers[refusal.status]);
}
