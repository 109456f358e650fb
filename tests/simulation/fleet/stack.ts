/**
 * The stack that some stories deploy in place of the first deployment's single container. It has a server, a job, and a
 * client that waits for the job and exits without its server.
 *
 * A change gives one or more parts its number as their tag. So the content of a stack is its highest tag.
 *
 * @module
 */
import { APP, contentIn, imageOf } from "./changes.ts";

/** The server, the job and the client, in their start order. */
export const PARTS = ["db", "migrate", "app"] as const;
export type Part = (typeof PARTS)[number];
export type Tags = Readonly<Record<Part, number>>;

export interface Stack {
  /** Whether all parts write to one volume, which turns `rollBack` off. */
  readonly hasVolume: boolean;
  /** How long the server takes from its start until it serves. */
  readonly warmUpS: number;
}

/** The members of a spec that hold a stack. */
export function stackSpec({ hasVolume, warmUpS }: Stack, tags: Tags) {
  const volumes = hasVolume ? [{ type: "named", source: "data", target: "/data" }] : [];
  const part = (name: Part) => ({ name, image: imageOf(name, tags[name]), volumes });
  const containers = [
    { ...part("db"), env: { WARM_UP_S: `${warmUpS}` } },
    { ...part("migrate"), restartPolicy: "no", dependsOn: [{ name: "db" }] },
    { ...APP, ...part("app"), dependsOn: [{ name: "db" }, { name: "migrate", condition: "completed" }] },
  ];
  return { podmanV0: { containers } };
}

/** The tags after a change that gives the `changed` parts the number `content`. */
export function tagsAfter(before: readonly { image: string }[], changed: readonly Part[], content: number): Tags {
  const tagOf = (part: Part) => {
    const kept = before.find(({ image }) => partOf(image) === part);
    return kept === undefined || changed.includes(part) ? content : contentIn(kept.image);
  };
  return { db: tagOf("db"), migrate: tagOf("migrate"), app: tagOf("app") };
}

/** A deployment's only container counts as its client. */
export function partOf(image: string): Part {
  return PARTS.find((part) => image.includes(`/${part}:`)) ?? "app";
}
