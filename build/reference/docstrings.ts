/**
 * Reads the docstrings of `contracts/` with `deno doc`. They describe the wire documents whose types are written out.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** The parts of the output of `deno doc --json` that the reference uses. */
interface Documented {
  readonly jsDoc?: { readonly doc?: string };
}
type TypeNode =
  | { readonly kind: "typeLiteral"; readonly value: { readonly properties?: readonly Property[] } }
  | { readonly kind: "typeRef"; readonly value: { readonly typeName: string } }
  | { readonly kind: "array"; readonly value: TypeNode }
  | { readonly kind: "union"; readonly value: readonly TypeNode[] };
type Property = Documented & { readonly name: string; readonly tsType: TypeNode };
type Declaration = Documented & { readonly def?: { readonly tsType?: TypeNode } };
type Module = { readonly symbols: readonly { readonly name: string; readonly declarations: readonly Declaration[] }[] };

const CONTRACTS = fileURLToPath(new URL("../../contracts/", import.meta.url));

export class Docstrings {
  readonly #declarations: ReadonlyMap<string, Declaration | undefined>;

  constructor() {
    const paths = readdirSync(CONTRACTS, { recursive: true, encoding: "utf8" });
    const args = ["doc", "--json", "--private", ...paths.filter((path) => /(?<!_test)\.ts$/.test(path))];
    const { stdout } = new Deno.Command(Deno.execPath(), { args, cwd: CONTRACTS, stderr: "inherit" }).outputSync();
    const modules: Module[] = Object.values(JSON.parse(new TextDecoder().decode(stdout)).nodes);
    const symbols = modules.flatMap((module) => module.symbols);
    // A module also lists the names that it imports, without a definition.
    const entries = symbols.map(({ name, declarations: [declaration] }) => [name, declaration] as const);
    this.#declarations = new Map(entries.filter(([, declaration]) => declaration?.def !== undefined));
  }

  /** The docstrings of a type's fields at any depth, by paths such as `checks[].name`. */
  ofFields(typeName: string): Map<string, string> {
    return new Map(this.#fields({ kind: "typeRef", value: { typeName } }, ""));
  }

  /**
   * The list in a constant's docstring, whose items explain the constant's values.
   *
   * @throws {Error} unless the items name exactly those values
   */
  ofValues(constantName: string, values: readonly string[]): string {
    const items = (this.#declarations.get(constantName)?.jsDoc?.doc ?? "").split(/^- /m).slice(1).map(oneLine);
    const named = items.flatMap((item) => item.slice(0, item.indexOf(":")).replaceAll("`", "").split(", "));
    if (named.toSorted().join() !== values.toSorted().join()) {
      throw new Error(`The docstring of ${constantName} must list ${values.join(", ")}`);
    }
    return items.map((item) => `* ${item}`).join("\n");
  }

  #fields(type: TypeNode | undefined, path: string): [path: string, docstring: string][] {
    switch (type?.kind) {
      case "typeRef":
        return this.#fields(this.#declarations.get(type.value.typeName)?.def?.tsType, path);
      case "array":
        return this.#fields(type.value, `${path}[]`);
      case "union":
        return type.value.flatMap((member) => this.#fields(member, path));
      case "typeLiteral":
        return (type.value.properties ?? []).flatMap(({ name, jsDoc, tsType }) => {
          const at = path === "" ? name : `${path}.${name}`;
          const inner = this.#fields(tsType, at);
          return jsDoc?.doc === undefined ? inner : [[at, oneLine(jsDoc.doc)], ...inner];
        });
      default:
        return [];
    }
  }
}

const oneLine = (text: string) => text.trim().replaceAll(/\s+/g, " ");
