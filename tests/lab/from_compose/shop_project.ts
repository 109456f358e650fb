/**
 * The Compose project that moves from Docker, in each of its releases.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { runProgram } from "../../../testing/run_program.ts";

const PROJECT = fileURLToPath(new URL("project", import.meta.url));
const FILES_WITH_VERSION = ["conf.d/shop.conf", "data/settings.cjs"];
/** The password in the project's `.env`, which is not in Git. The variable there has a name that gives nothing away. */
export const PASSWORD = crypto.randomUUID();
/** Where Node-RED has the file that is mounted by itself. */
export const NOTE_PATH = "/etc/shop/note.txt";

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

/**
 * Node-RED's flows: the API that the real stack's client expects, one upload, the note, the password, and a
 * greeting that tells the flows apart.
 */
export function shopFlows(greeting: string): string {
  const storeSale = `await database.query("create table if not exists sales (id bigint primary key)");
    await database.query("insert into sales values ($1)", [msg.req.params.id]);
    return "stored";`;
  const storeNote = `const note = files.openSync("${NOTE_PATH}", "w");
    files.writeSync(note, msg.payload);
    files.fsyncSync(note);
    files.closeSync(note);
    return "stored";`;
  const listSales = `return (await database.query("select id from sales")).rows.map(({ id }) => id).join(" ");`;
  return JSON.stringify([
    { id: "shop", type: "tab", label: "Shop" },
    ...route("get", "/api/version", "return version;"),
    ...route("put", "/api/sales/:id", storeSale),
    ...route("get", "/api/sales", listSales),
    ...route("put", "/receipt", `files.writeFileSync("/uploads/receipt", msg.payload); return "stored";`),
    ...route("get", "/receipt", `return files.readFileSync("/uploads/receipt", "utf8");`),
    ...route("put", "/note", storeNote),
    ...route("get", "/note", `return files.readFileSync("${NOTE_PATH}", "utf8");`),
    ...route("get", "/password", `return env.get("TILL_PASSWORD");`),
    ...route("get", "/greeting", `return ${JSON.stringify(greeting)};`),
  ]);
}

export interface ShopRelease {
  /** Changes the job, nginx's configuration and Node-RED's settings. Node-RED cannot start in the version `broken`. */
  readonly version: string;
  /** The greeting of the shipped flows, and the text of the shipped note. */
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
  await Deno.writeTextFile(`${folder}/note.txt`, greeting);
  await Deno.writeTextFile(`${folder}/.env`, `REGISTRY=${registry}\nVERSION=${version}\nTILL=${PASSWORD}\n`);
}

/** Writes a release into a folder, and puts all of it into Git except `.env`. */
export async function commitProject(folder: string, registry: string, release: ShopRelease): Promise<void> {
  await writeProject(folder, registry, release);
  const script = `git init --quiet && printf '.env\\nshop.yaml\\n' >.gitignore && git add --all &&
    git -c user.name=lab -c user.email=lab@shop.test commit --quiet --message release`;
  await runProgram("sh", ["-c", script], { cwd: folder });
}
