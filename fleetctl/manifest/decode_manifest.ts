/**
 * Converts a valid manifest to the flat form that the commands work with. `lib/manifest/` decides what is valid.
 *
 * @module
 */
import type { AgentReleaseSpec } from "../../contracts/releases/agent_release.ts";
import type { AnnotationEdits } from "../../contracts/resources/annotation_edits.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { Labels } from "../../fleet/resources/kind.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import { checkManifest, type Manifest, type ManifestProblem } from "../../lib/manifest/check_manifest.ts";
import { takeExportedLabels } from "./exported_labels.ts";

/**
 * A validated manifest document. Fields such as `paused` stay undefined if the manifest omits them. A default would
 * overwrite what a command such as `pause` has stored.
 */
export interface InputOf<K extends ResourceKind, Spec = ResourceOf[K]["spec"]> {
  readonly kind: K;
  readonly name: string;
  readonly spec: Spec;
  /** The resource's labels. If the manifest omits them, the stored labels are kept. */
  readonly labels?: Labels;
  readonly annotations?: AnnotationEdits;
  /** On Kubernetes, this must match the namespace that fleetctl uses. The embedded store ignores it. */
  readonly namespace?: string;
  /** If set, the document may update only the resource with this UID, not a later one of the same name. */
  readonly uid?: string;
  /**
   * If set, the document is refused unless the stored resource has this generation. Each edit of the spec raises it.
   */
  readonly generation?: number;
  /**
   * If set, the stored resource must still have this `resourceVersion`. Ignored if `generation` is set, because
   * `resourceVersion` also changes with every status update and would cause needless conflicts.
   */
  readonly resourceVersion?: string;
  /** The labels at the time of the export. If set, the document is refused if it would undo a later change to them. */
  readonly exportedLabels?: Labels;
}

export type ReleaseInput = InputOf<
  "AgentRelease",
  Omit<AgentReleaseSpec, "revision" | "paused"> & Partial<AgentReleaseSpec>
>;

export type ManifestInput = { [K in ResourceKind]: InputOf<K> }[Exclude<ResourceKind, "AgentRelease">] | ReleaseInput;

export type DecodedManifest =
  | { readonly ok: true; readonly input: ManifestInput }
  | { readonly ok: false; readonly problems: readonly ManifestProblem[] };

/**
 * Validates a document that a command has built. Obvious mistakes, such as a port number in quotes, are errors here,
 * although they would be corrected in a manifest file.
 */
export function decodeManifest(value: unknown): DecodedManifest {
  const result = checkManifest(value, "");
  return result.ok ? { ok: true, input: inputOf(result.resource) } : result;
}

export function inputOf({ kind, metadata, spec }: Manifest): ManifestInput {
  return { kind, ...takeExportedLabels(metadata), spec } as ManifestInput;
}
