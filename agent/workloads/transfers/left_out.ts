/**
 * Names the data of a deployment that its export does not hold. This module has no side effects.
 *
 * @module
 */
import { bounded } from "../../../contracts/core/formats.ts";
import { LEFT_OUT_MAX } from "../../../contracts/support/volume_transfers.ts";
import type { AnonymousVolume } from "../../podman/port.ts";
import type { TransferPlan } from "./plan_transfer.ts";

/** Maximum length of a phrase, in characters. All of them must fit into one frame of a stream. */
const PHRASE_MAX_CHARS = 200;

interface OtherData {
  /** The plan's volumes that the device has not created yet. */
  readonly missing: readonly string[];
  readonly anonymousVolumesOf: (containerId: string) => readonly AnonymousVolume[];
  readonly hasSavedEdits: (volume: string) => boolean;
}

/** Returns a phrase for each thing that is left out, such as "the bind mount /srv/photos of app". */
export function leftOutOf({ record, stopped, volumes }: TransferPlan, other: OtherData): string[] {
  const binds = (record?.current?.containers ?? []).flatMap(({ name, volumes = [] }) =>
    volumes.filter(({ type }) => type === "bind").map(({ source }) => `the bind mount ${source} of ${name}`)
  );
  const anonymous = stopped.flatMap(({ container, name }) =>
    other.anonymousVolumesOf(container.id).map(({ target }) => `the anonymous volume at ${target} of ${name}`)
  );
  const phrases = [
    ...other.missing.map((name) => `the volume ${name}, which the device does not have`),
    ...anonymous,
    ...binds,
    ...volumes.filter(other.hasSavedEdits).map((name) => `the saved edits of ${name}`),
  ].map((phrase) => bounded(phrase, PHRASE_MAX_CHARS));
  if (phrases.length <= LEFT_OUT_MAX) return phrases;
  const named = phrases.slice(0, LEFT_OUT_MAX - 1);
  return [...named, `${phrases.length - named.length} more`];
}
