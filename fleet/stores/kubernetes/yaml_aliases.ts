/**
 * Expands the aliases of a YAML file within a size limit, for kubeconfigs and for `fleetctl`'s manifests.
 *
 * The `yaml` library has its own limit, but that counts only uses of scalars. It misses a file that grows exponentially
 * from an empty list: `a: &a []`, `b: &b [*a, *a]`, `c: &c [*b, *b]` and so on. The library also searches the whole
 * document for each alias, which takes quadratic time.
 *
 * @module
 */
import { type Document, isAlias, isCollection, isNode, isPair, isScalar, type Node } from "yaml";

/**
 * A fixed overhead that each YAML value adds to the computed size, in bytes. Even an empty value costs time and memory.
 */
const VALUE_BYTES = 8;
/**
 * How deeply the value behind a YAML alias can be nested. A merge key (`<<`) counts as a level too, because each merge
 * in a chain copies everything below it.
 */
const LEVELS_MAX = 128;

/** A node whose aliases have been replaced. */
interface ExpandedNode {
  readonly node: unknown;
  readonly sizeBytes: number;
  readonly levels: number;
}

/** Expands YAML aliases. Use one instance for each file, because all the documents of a file share the size limit. */
export class AliasExpander {
  readonly #maxBytes: number;
  #addedBytes = 0;
  /** The expanded node of each anchor, by name. Null while that node is still being expanded. */
  readonly #anchors = new Map<string, ExpandedNode | null>();

  /** Creates an expander whose aliases may add at most `maxBytes` to the file. */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /**
   * Replaces each alias with the node of its anchor. Nodes are shared and not copied, so this takes one pass.
   *
   * @throws {SyntaxError} for an alias without an anchor, inside its own anchor, or beyond the limit
   */
  expand(document: Document): void {
    this.#anchors.clear();
    document.contents = this.#expandNode(document.contents).node as Node | null;
  }

  #expandNode(node: unknown): ExpandedNode {
    if (isAlias(node)) return this.#resolveAnchor(node.source);
    const anchor = isNode(node) ? node.anchor : undefined;
    if (anchor !== undefined) this.#anchors.set(anchor, null);
    let sizeBytes = VALUE_BYTES + (isScalar(node) ? node.source?.length ?? 0 : 0);
    let levels = 0;
    const expandChild = (child: unknown) => {
      const inner = this.#expandNode(child);
      sizeBytes += inner.sizeBytes;
      levels = Math.max(levels, inner.levels + 1);
      return inner.node;
    };
    const items: unknown[] = isCollection(node) ? node.items : [];
    for (const [index, item] of items.entries()) {
      if (isPair(item)) {
        item.key = expandChild(item.key);
        item.value = expandChild(item.value);
      } else items[index] = expandChild(item);
    }
    const expanded = { node, sizeBytes, levels };
    // If a child node has redefined the same anchor, keep the child's definition, because in YAML the later one wins.
    if (anchor !== undefined && this.#anchors.get(anchor) === null) this.#anchors.set(anchor, expanded);
    return expanded;
  }

  #resolveAnchor(anchor: string): ExpandedNode {
    const target = this.#anchors.get(anchor);
    const alias = `the alias *${anchor.slice(0, 64)}`;
    if (target === undefined) throw new SyntaxError(`${alias} has no anchor before it`);
    if (target === null) throw new SyntaxError(`${alias} is inside its own anchor`);
    if (target.levels > LEVELS_MAX) throw new SyntaxError(`${alias} is nested deeper than ${LEVELS_MAX} levels`);
    this.#addedBytes += target.sizeBytes;
    if (this.#addedBytes > this.#maxBytes) {
      throw new SyntaxError(`the file's aliases expand to more than ${this.#maxBytes} bytes`);
    }
    return target;
  }
}
