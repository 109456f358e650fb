/**
 * Answers an admitted request to the API: finds its route, checks its input, and decodes the answer.
 *
 * @module
 */
import { dataPath, decodeError, object, parseJson, type Shape } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded, deviceId } from "../../contracts/core/formats.ts";
import { schemaOf } from "../../contracts/core/schema.ts";
import { printable } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import type { ScopedFleet } from "../access/scoped_fleet.ts";
import { DOCUMENTS } from "./documents.ts";
import { OPENAPI_PATH } from "./openapi.ts";
import { API_ROOT, type Route, ROUTES } from "./routes.ts";

/** Maximum size of a request's body, in bytes. */
const BODY_MAX_BYTES = 4_096;

const PATTERNS = ROUTES.map((route) => ({
  route,
  pattern: new RegExp(`^${API_ROOT}${route.path.replace("{name}", "([^/]+)")}$`),
}));

interface ApiError {
  readonly status: number;
  readonly code: string;
  readonly message: string;
}

export function errorResponse({ code, message, status }: ApiError, headers: Record<string, string> = {}): Response {
  return Response.json(DOCUMENTS.Error({ code, message: bounded(printable(message)) }, ""), { status, headers });
}

/**
 * @param path As it was sent
 * @throws {FleetError} `E_USAGE` for invalid input, or whatever the route throws
 */
export async function answerApi(fleet: ScopedFleet, request: Request, path: string): Promise<Response> {
  const matches = PATTERNS.filter(({ pattern }) => pattern.test(path));
  const match = matches.find(({ route }) => route.method === request.method);
  if (matches.length === 0) {
    const message = `There is no such route; ${OPENAPI_PATH} lists them`;
    return errorResponse({ status: 404, code: "E_NOT_FOUND", message });
  }
  if (match === undefined) {
    const allow = matches.map(({ route }) => route.method).join(", ");
    const message = `method: is ${request.method}, must be ${allow}`;
    return errorResponse({ status: 405, code: "E_USAGE", message }, { allow });
  }
  const { pattern, route } = match;
  const { input, name } = await readInput(route, request, pattern.exec(path)?.[1]).catch((error) => {
    throw isFleetError(error, "E_DECODE") ? inputError(error.message) : error;
  });
  const answer = await route.handle(fleet, input, name);
  try {
    return Response.json(DOCUMENTS[route.answer](answer, ""));
  } catch (error) {
    throw new Error(`The answer of ${route.operationId} breaks its schema: ${errorText(error)}`);
  }
}

async function readInput({ input, method }: Route, request: Request, device?: string) {
  const query = new URLSearchParams(/\?.*/s.exec(request.url)?.[0]);
  const name = device === undefined ? "" : deviceId(device, "name");
  if (method === "GET") return { name, input: decodeStrictly(input, queryValues(input, query)) };
  decodeStrictly({}, Object.fromEntries(query));
  return { name, input: decodeStrictly(input, parseJson(await readBody(request), { maxBytes: BODY_MAX_BYTES })) };
}

/** Refuses unknown fields, because a misspelled filter or option would otherwise seem to have worked. */
function decodeStrictly(shape: Shape, given: unknown) {
  const decoded = object(shape)(given, "");
  const unknown = Object.keys(given as object).find((name) => !Object.hasOwn(shape, name));
  if (unknown === undefined) return decoded;
  throw decodeError(dataPath("", unknown), `is unknown; allowed here: ${Object.keys(shape).join(", ") || "nothing"}`);
}

/** Turns a query's texts into the numbers and flags that its decoders expect. */
function queryValues(shape: Shape, query: URLSearchParams): Record<string, unknown> {
  return Object.fromEntries(Array.from(query, ([name, value]) => {
    if (query.getAll(name).length > 1) throw decodeError(dataPath("", name), "is given twice, at most once");
    const decoder = Object.hasOwn(shape, name) ? shape[name] : undefined;
    const type = decoder && schemaOf(decoder).type;
    if (type === "integer" && /^-?\d+(?:\.\d+)?$/.test(value)) return [name, Number(value)];
    // Python writes True and False.
    if (type === "boolean" && /^(?:true|false)$/i.test(value)) return [name, value.toLowerCase() === "true"];
    return [name, value];
  }));
}

async function readBody({ body }: Request): Promise<Uint8Array> {
  const bytes = new Uint8Array(BODY_MAX_BYTES);
  let size = 0;
  for await (const chunk of body ?? []) {
    if (size + chunk.length > BODY_MAX_BYTES) throw decodeError("", `has more than ${BODY_MAX_BYTES} bytes`);
    bytes.set(chunk, size);
    size += chunk.length;
  }
  return bytes.subarray(0, size);
}
