/**
 * The Compose project that moves from Docker, in each of its releases.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";

const PROJECT = fileURLToPath(new URL("project", import.meta.url));
const FILES_WITH_VERSION = ["conf.d/shop.conf", "data/settings.cjs"];

/** The nodes of Node-RED that answer a request with the result of an async function's body. */
function route(method: "get" | "put", url: string, body: string): object[] {
  const id = `${method}${url}`.replaceAll(/\W/g, "-");
  const func = `const [database, files, version] = global.get(["database", "files", "version"]);
    msg.payload = await (async () => { ${body} })().catch((error) => { msg.statusCode = 500; return String(error); });
    return msg;`;
  return [
    { id, z: "shop", type: "http in", method, url, wires: [[`${id}-work`]] },
    { id: `${id}-work`, z: "shop", type: "function", func, outputs: 1, wires: [[`${id}-answer`]] },
    { id: `${id}-answer`, z: "shop", type: "http response", wires: [] },
  ];
}

/** Node-RED's flows: the API that the real stack's client expects, one upload, and a greeting that tells the flows apart. */
export function shopFlows(greeting: string): string {
  const storeSale = `await database.query("create table if not exists sales (id bigint primary key)");
    await database.query("insert into sales values ($1)", [msg.req.params.id]);
    return "stored";`;
  const listSales = `return (await database.query("select id from sales")).rows.map(({ id }) => id).join(" ");`;
  return JSON.stringify([
    { id: "shop", type: "tab", label: "Shop" },
    ...route("get", "/api/version", "return version;"),
    ...route("put", "/api/sales/:id", storeSale),
    ...route("get", "/api/sales", listSales),
    ...route("put", "/receipt", `files.writeFileSync("/uploads/receipt", msg.payload); return "stored";`),
    ...route("get", "/receipt", `return files.readFileSync("/uploads/receipt", "utf8");`),
    ...route("get", "/greeting", `return ${JSON.stringify(greeting)};`),
  ]);
}

export interface ShopRelease {
  /** Changes the job, nginx's configuration and Node-RED's settings. Node-RED cannot start in the version `broken`. */
  readonly version: string;
  /** The greeting of the shipped flows. */
  readonly greeting: string;
}

/** Writes a release of the project into a folder. */
export async function writeProject(
  folder: string,
  registry: string,
  { greeting, version }: ShopRelease,
): Promise<void> {
  cpSync(PROJECT, folder, { recursive: true });
  for (const path of FILES_WITH_VERSION) {
    const template = await Deno.readTextFile(`${PROJECT}/${path}`);
    await Deno.writeTextFile(`${folder}/${path}`, template.replace("@VERSION@", version));
  }
  await Deno.writeTextFile(`${folder}/data/flows.json`, shopFlows(greeting));
  await Deno.writeTextFile(`${folder}/.env`, `REGISTRY=${registry}\nVERSION=${version}\n`);
}
