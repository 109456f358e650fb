/** Generates valid and invalid requests from the OpenAPI document that a dashboard serves. `API_SEED` sets the seed. */
import { assert, assertEquals } from "@std/assert";
import { Ajv2020 } from "ajv/dist/2020.js";
import type { Schema } from "../../../contracts/core/schema.ts";
import { OPENAPI_PATH } from "../../../dashboard/api/openapi.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { FOREIGN, OWN, startRuledFleet } from "./ruled_fleet.ts";

const SEED = Number(Deno.env.get("API_SEED") ?? 1);
/** Each operation gets two rules of its own, so this many requests stay below the rate limit. */
const REQUESTS_PER_OPERATION = 100;

type Content = { content: { "application/json": { schema: Schema } } };
interface Operation {
  readonly operationId: string;
  readonly parameters: { name: string; in: string; required: boolean; description?: string; schema: Schema }[];
  readonly requestBody?: Content;
  readonly responses: Record<string, Content>;
}

/** Texts that mean something in this fleet, by field. A random text would never get past the lookup. */
const MEANINGFUL: Record<string, string[]> = {
  name: [OWN, OWN, OWN, "till-2", "till-3", "till-4", FOREIGN, "nobody"],
  deployment: ["web", "a.b"],
  container: ["app"],
  selector: ["region=north", "region=north,site=", "a=1,a=2", "__proto__=x"],
  search: ["till 2", "(", "a=", "10.0.", ""],
};
const ODD = [
  "",
  " ",
  "A",
  "*",
  ">",
  "a.b",
  "--follow",
  "%",
  "\u0000",
  "\n",
  "ü😀",
  "a".repeat(5_000),
  -1,
  1.5,
  1e21,
  true,
];

Deno.test(`the API answers generated requests as its OpenAPI document says (seed ${SEED})`, async () => {
  await using fleet = await startRuledFleet();
  await using dashboard = await fleet.serve();
  const { components, paths } = (await dashboard.ask(OPENAPI_PATH)).json;
  const ajv = new Ajv2020({ keywords: ["components"], formats: { int64: true, "date-time": true } });
  const validators = new Map<Schema, ReturnType<typeof ajv.compile>>();
  function fits(schema: Schema, value: unknown): boolean {
    const validate = validators.get(schema) ?? ajv.compile({ ...schema, components });
    validators.set(schema, validate);
    return validate(value) === true;
  }
  const random = seededRandom(SEED);
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(random() * choices.length)];

  function valueOf(name: string, schema: Schema): unknown {
    const { maximum = 0, minimum = 0, type } = schema;
    if (random() < 0.15) return pick(type === "integer" ? [minimum - 1, maximum + 1, ...ODD] : ODD);
    if (type === "integer") return pick([minimum, minimum + 1, maximum]);
    if (type === "boolean") return random() < 0.5;
    if (type !== "object") return pick<unknown>(schema.enum ?? MEANINGFUL[name] ?? ["till-2"]);
    const members = Object.entries({ ...schema.properties, ...random() < 0.1 && { recreate: { type: "boolean" } } });
    return Object.fromEntries(
      members.filter(() => random() < 0.9).map(([key, one]) => [key, valueOf(key, one as Schema)]),
    );
  }

  function generate(template: string, { parameters, requestBody }: Operation) {
    const query = new URLSearchParams();
    let [path, isValid] = [template, true];
    for (const { in: place, name, required, schema } of parameters) {
      if (!required && random() < 0.6) continue;
      const value = valueOf(name, schema);
      // An empty segment would make it another route's path.
      const text = place === "path" && value === "" ? "-" : String(value);
      isValid &&= fits(schema, schema.type === "string" ? text : value);
      if (place === "path") path = path.replace(`{${name}}`, encodeURIComponent(text));
      else query.set(name, text);
    }
    const schema = requestBody?.content["application/json"].schema;
    const body = schema && valueOf("body", schema);
    if (schema) isValid &&= fits(schema, body);
    return { target: `${path}?${query}`, body: schema && JSON.stringify(body), isValid };
  }

  for (const [template, methods] of Object.entries<Record<string, Operation>>(paths)) {
    for (const [method, operation] of Object.entries(methods)) {
      assert(operation.parameters.every(({ description }) => description), operation.operationId);
      const callers = [await fleet.allow("program"), await fleet.allow("program", { allDevices: true })];
      const statuses = new Set<number>();
      const hasInput = operation.parameters.length > 0;
      for (let count = 0; count < (hasInput ? REQUESTS_PER_OPERATION : callers.length); count++) {
        const { body, isValid, target } = generate(template, operation);
        const { json, status, text } = await dashboard.ask(target, callers[count % 2], method.toUpperCase(), body);
        const context = `${method} ${target.slice(0, 200)} ${body?.slice(0, 200)}: ${status} ${text.slice(0, 500)}`;
        const schema = operation.responses[status]?.content["application/json"].schema;
        assert(schema && status !== 503 && fits(schema, json), context);
        if (!isValid) assertEquals(status, 400, context);
        statuses.add(status);
      }
      assert(statuses.has(200) && (statuses.has(400) || !hasInput), `${operation.operationId}: ${[...statuses]}`);
    }
  }
});
