/**
 * The routes of the API. This one table drives both the router and the OpenAPI document. No route changes what runs.
 *
 * @module
 */
import { hostLogName, LOG_LINE_MAX_CHARS, LOG_LINES_MAX } from "../../contracts/containers/logs.ts";
import { containerName } from "../../contracts/containers/podman_workload.ts";
import {
  type Decoded,
  decodeError,
  flag,
  integer,
  type ObjectOf,
  optional,
  refined,
  type Shape,
  text,
} from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { bounded, deviceId, instantAt, labels, resourceName } from "../../contracts/core/formats.ts";
import { described } from "../../contracts/core/schema.ts";
import { TAIL_DEFAULT } from "../../fleet/requests/log_options.ts";
import { printable, printableLogLine } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import { type ScopedFleet, SEARCH_MAX_CHARS } from "../access/scoped_fleet.ts";
import { type DocumentName, type DOCUMENTS, PAGE_MAX, STATUS_ITEMS_MAX } from "./documents.ts";

export const API_ROOT = "/api/v1";
const PAGE_DEFAULT = 50;

export interface Route<Input extends Shape = Shape, Name extends DocumentName = DocumentName> {
  readonly operationId: string;
  readonly method: "GET" | "POST";
  /** The path below {@link API_ROOT}. `{name}` stands for a device. */
  readonly path: string;
  readonly summary: string;
  readonly description: string;
  /** The query parameters of a GET, or the members of a POST's JSON body. */
  readonly input: Input;
  readonly answer: Name;
  /** The statuses that this route has beyond those of every route. */
  readonly errors: readonly (403 | 404 | 409 | 502)[];
  /** @param name The device in the path, if it has one */
  handle(fleet: ScopedFleet, input: ObjectOf<Input>, name: string): Promise<Decoded<(typeof DOCUMENTS)[Name]>>;
}

/** Checks a route's handler against its input and answer. */
function route<Input extends Shape, Name extends DocumentName>(definition: Route<Input, Name>): Route {
  return definition as unknown as Route;
}

const selector = refined(
  text({
    what: "labels such as region=north,kind=till",
    maxChars: 1_024,
    pattern: /^[^=,]+=[^=,]*(?:,[^=,]+=[^=,]*)*$/,
  }),
  (value, path) => {
    const pairs = value.split(",").map((pair) => pair.split("="));
    const wanted = labels(Object.fromEntries(pairs), path);
    if (Object.keys(wanted).length < pairs.length) throw decodeError(path, "names a label twice, at most once");
    return wanted;
  },
);

const oneLine = (words: string) => bounded(printable(words));
const ASKS_DEVICE = [403, 404, 409, 502] as const;
const FOR_HELP_DESK = "It needs the role help-desk and an online device, and is recorded in the history.";

export const ROUTES: readonly Route[] = [
  route({
    operationId: "listDevices",
    method: "GET",
    path: "/devices",
    summary: "List devices",
    description: "Lists the devices that the access rule covers, with their containers and problems. " +
      "Repeat the request with 'after' until the answer has no 'next'.",
    input: {
      selector: described("Only devices with all of these labels, such as region=north,kind=till.", optional(selector)),
      search: described(
        "Only devices that match every word: part of a name, host name, label value, serial number or address.",
        optional(text({ what: "text", minChars: 0, maxChars: SEARCH_MAX_CHARS })),
      ),
      hasProblems: described(
        "Only devices with problems, or only those without. In a large fleet, this filter can lag by a minute.",
        optional(flag),
      ),
      after: described("The 'next' of the previous page.", optional(deviceId)),
      limit: described("The most devices in the answer.", optional(integer(1, PAGE_MAX)), { default: PAGE_DEFAULT }),
    },
    answer: "DeviceList",
    errors: [],
    async handle(fleet, { limit = PAGE_DEFAULT, selector, ...filter }) {
      const names = (await fleet.find({ ...filter, matchLabels: selector }, "name")).take(limit + 1).toArray();
      const items = await fleet.summaries(names.slice(0, limit));
      return defined({ items, next: names.length > limit ? names[limit - 1] : undefined });
    },
  }),
  route({
    operationId: "getDevice",
    method: "GET",
    path: "/devices/{name}",
    summary: "Get one device",
    description: "Returns a device with its containers and problems. It costs the device no traffic.",
    input: {},
    answer: "Device",
    errors: [404],
    handle: (fleet, _input, name) => fleet.device(name).summary(),
  }),
  route({
    operationId: "getDeviceLogs",
    method: "GET",
    path: "/devices/{name}/logs",
    summary: "Read a log",
    description: "Asks the device for the newest lines of a log: a container's with 'deployment' and 'container', " +
      `one of the host's with 'host', and otherwise the agent's. ${FOR_HELP_DESK}`,
    input: {
      deployment: described("The container's 'deployment', as in the device or its usage.", optional(resourceName)),
      container: described("The container's 'name'. It needs 'deployment'.", optional(containerName)),
      host: described("A log of the host, instead of a container's.", optional(hostLogName)),
      previous: described("Reads the container that was last removed, or the host's previous boot.", optional(flag)),
      tail: described("The most lines.", optional(integer(0, LOG_LINES_MAX)), { default: TAIL_DEFAULT }),
      sinceSeconds: described("Only lines of the last so many seconds.", optional(integer(1))),
    },
    answer: "Log",
    errors: ASKS_DEVICE,
    async handle(fleet, { container, deployment, host, previous, sinceSeconds, tail = TAIL_DEFAULT }, name) {
      const support = fleet.device(name).support();
      if (container && !deployment) throw inputError("deployment: is missing, and container needs it");
      if (deployment && !container) throw inputError("container: is missing, and deployment needs it");
      if (host && container) throw inputError("host: cannot be combined with container");
      if (previous && !host && !container) throw inputError("previous: needs container or host");
      const since = sinceSeconds === undefined ? undefined : { ageS: sinceSeconds };
      const path = deployment && container ? { deployment, name: container } : undefined;
      const { isCut, lines, notes } = await support.logs(path, defined({ host, previous, since, tail }));
      return {
        // A device can send more lines than it was asked for.
        lines: lines.slice(Math.max(0, lines.length - tail)).map(({ atUs, text }) => (
          { at: instantAt(atUs / 1_000), text: bounded(printableLogLine(text), LOG_LINE_MAX_CHARS) }
        )),
        isCut,
        notes: notes.map(oneLine),
      };
    },
  }),
  route({
    operationId: "getDeviceUsage",
    method: "GET",
    path: "/devices/{name}/usage",
    summary: "Measure CPU and memory",
    description: "Has the device measure for a second what it and each running container use. The busiest container " +
      `comes first. A figure that the kernel does not count is absent. Do not poll it. ${FOR_HELP_DESK}`,
    input: {},
    answer: "Usage",
    errors: ASKS_DEVICE,
    handle: (fleet, _input, name) => fleet.device(name).support().usage(),
  }),
  route({
    operationId: "restartContainer",
    method: "POST",
    path: "/devices/{name}/restart",
    summary: "Restart a container",
    description:
      "Stops a container, even a frozen one, and starts it again with its files. The answer can take three " +
      `minutes. If none comes, the restart may still have happened. ${FOR_HELP_DESK}`,
    input: {
      deployment: described("The container's 'deployment', as in the device or its usage.", resourceName),
      container: described("The container's 'name'.", containerName),
    },
    answer: "Restart",
    errors: ASKS_DEVICE,
    async handle(fleet, { container, deployment }, name) {
      const support = fleet.device(name).support();
      const { failure, killed = [], ...result } = await support.restart({ deployment, name: container });
      if (failure !== undefined) throw failure;
      return { ...result, killed };
    },
  }),
  route({
    operationId: "getStatus",
    method: "GET",
    path: "/status",
    summary: "Get the fleet's status",
    description: "Returns what needs a person, and what is under way. It needs an access rule for all devices.",
    input: {},
    answer: "Status",
    errors: [403],
    async handle(fleet) {
      const { findings, states, underWay, ...report } = await fleet.status();
      return {
        ...report,
        health: states,
        // The causes of a finding stay out, because they quote errors, which can have a variable's value.
        findings: findings.slice(0, STATUS_ITEMS_MAX).map(({ code, since, subject, urgent, what }) =>
          defined({ code, urgent, subject: oneLine(subject), what: oneLine(what), since })
        ),
        underWay: underWay.slice(0, STATUS_ITEMS_MAX),
      };
    },
  }),
];
