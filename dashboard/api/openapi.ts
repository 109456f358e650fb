/**
 * Generates the API's OpenAPI 3.1 document from the table of routes and their decoders.
 *
 * @module
 */
import { isOptional, object } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import { described, type Schema, schemaOf } from "../../contracts/core/schema.ts";
import {
  DEVICE_OPEN_REQUESTS_MAX,
  REQUESTS_BURST,
  REQUESTS_PER_SECOND,
  RULE_OPEN_REQUESTS_MAX,
} from "../model/rate_limit.ts";
import { type DocumentName, DOCUMENTS } from "./documents.ts";
import { API_ROOT, type Route, ROUTES } from "./routes.ts";

export const OPENAPI_PATH = `${API_ROOT}/openapi.json`;

const ERRORS = {
  400: "E_USAGE: the request is invalid. The message names the field.",
  401: "E_TOKEN: the API token is missing or unknown. E_TOKEN_EXPIRED, E_RULE_REVOKED, E_RULE_SUSPENDED: it no " +
    "longer admits anybody. Do not repeat the request.",
  403: "E_FORBIDDEN: the access rule does not allow this.",
  404: "E_NOT_FOUND: the access rule covers no such device, or the device has no such container.",
  409: "E_STATE: the device is busy; try again later. E_LOGS, E_LOGS_OFF, E_NO_USAGE, E_HELP_DESK_OFF: the device or " +
    "the dashboard is not set up for this.",
  429: `E_RATE_LIMIT: an access rule may send ${REQUESTS_BURST} requests at once and then ${REQUESTS_PER_SECOND} a ` +
    `second, and have ${RULE_OPEN_REQUESTS_MAX} requests to devices open, ${DEVICE_OPEN_REQUESTS_MAX} of them to one device.`,
  502: "E_DEVICE_OFFLINE: the device does not answer. E_RESTART: the restart has failed. E_DECODE: the device's " +
    "answer is unreadable.",
  503: "The fleet cannot be read now, which says nothing about the token: E_BUS_UNREACHABLE, E_NOT_READY, " +
    "E_RESTORING, E_NOT_RECORDED and others. Try again later.",
} as const;
const OF_EVERY_ROUTE = [400, 401, 429, 503] as const;

const RETRY_AFTER = { "Retry-After": { description: "How many seconds to wait.", schema: { type: "integer" } } };
const DEVICE_NAME = schemaOf(described("The device's 'name', as in the list of devices.", deviceId));

const reference = (name: string) => ({ $ref: `#/components/schemas/${name}` });
const asJson = (schema: object) => ({ "application/json": { schema } });

/**
 * Leaves out what only Kubernetes knows, and the titles, which generators of clients would take for names of types.
 * Objects stay open, so that a client accepts the fields of later versions.
 */
function jsonSchema(schema: Schema): object {
  const { additionalProperties, items, properties, propertyNames, title: _title, ...keywords } = schema;
  const members = Object.entries(properties ?? {}).map(([name, member]) => [name, jsonSchema(member)]);
  const named = items && Object.entries(DOCUMENTS).find(([, decoder]) => schemaOf(decoder) === items);
  return defined({
    ...Object.fromEntries(Object.entries(keywords).filter(([keyword]) => !keyword.startsWith("x-"))),
    items: named ? reference(named[0]) : items && jsonSchema(items),
    properties: properties && Object.fromEntries(members),
    propertyNames: propertyNames && jsonSchema(propertyNames),
    additionalProperties: additionalProperties && jsonSchema(additionalProperties),
  });
}

function parameter(name: string, place: "path" | "query", { description, ...schema }: Schema, required: boolean) {
  return { name, in: place, required, description, schema: jsonSchema(schema) };
}

function response(description: string, document: DocumentName, headers?: object) {
  return defined({ description, headers, content: asJson(reference(document)) });
}

function operation({ answer, description, errors, input, method, operationId, path, summary }: Route) {
  const query = method === "GET" ? Object.entries(input) : [];
  const body = { ...jsonSchema(schemaOf(object(input))), additionalProperties: false };
  const failures = [...OF_EVERY_ROUTE, ...errors].map((status) => [
    status,
    response(ERRORS[status], "Error", status === 429 || status === 503 ? RETRY_AFTER : undefined),
  ]);
  return defined({
    operationId,
    summary,
    description,
    parameters: [
      ...path.includes("{name}") ? [parameter("name", "path", DEVICE_NAME, true)] : [],
      ...query.map(([name, decoder]) => parameter(name, "query", schemaOf(decoder), !isOptional(decoder))),
    ],
    requestBody: method === "POST" ? { required: true, content: asJson(body) } : undefined,
    responses: { 200: response("Done.", answer), ...Object.fromEntries(failures) },
  });
}

export function openApiDocument(): object {
  const paths = [...Map.groupBy(ROUTES, ({ path }) => API_ROOT + path)].map(([path, routes]) => [
    path,
    Object.fromEntries(routes.map((route) => [route.method.toLowerCase(), operation(route)])),
  ]);
  const schemas = Object.entries(DOCUMENTS).map(([name, decoder]) => [name, jsonSchema(schemaOf(decoder))]);
  return {
    openapi: "3.1.0",
    info: {
      title: "Harmony Fleet",
      version: "1",
      description: "Shows the devices that an access rule covers, and lets a help desk read logs, measure usage and " +
        "restart containers. Later versions add fields to the answers, so ignore those that you do not know.",
    },
    security: [{ apiToken: [] }],
    paths: Object.fromEntries(paths),
    components: {
      securitySchemes: {
        apiToken: { type: "http", scheme: "bearer", description: "The API token that 'fleetctl access add' prints." },
      },
      schemas: Object.fromEntries(schemas),
    },
  };
}
