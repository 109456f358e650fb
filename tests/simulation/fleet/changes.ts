/**
 * The changes that the model rolls out, and what is wrong with the bad ones. Each content has a number, which shows in
 * its version or image tag.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";

/** Only the first has a secret, and fails its health check on an unhealthy device. */
export const DEPLOYMENTS = ["deployment", "neighbour"] as const;
export type Deployment = (typeof DEPLOYMENTS)[number];
export const KINDS = ["release", ...DEPLOYMENTS] as const;
export type Kind = (typeof KINDS)[number];

/** What can change on a device, and so be blamed for its trouble. */
export const SUBJECTS = [...KINDS, "secret"] as const;
export type Subject = (typeof SUBJECTS)[number];

/** The fleet has one release and two deployments. */
export const RESOURCES = {
  release: { kind: "AgentRelease", noun: "release", name: "agent" },
  deployment: { kind: "FleetDeployment", noun: "deployment", name: "web" },
  neighbour: { kind: "FleetDeployment", noun: "deployment", name: "cache" },
} as const;

export const BUILDS = [
  { arch: "x86_64", form: "compiled" },
  { arch: "x86_64", form: "script" },
  { arch: "aarch64", form: "compiled" },
  { arch: "aarch64", form: "script" },
] as const;
export type Build = (typeof BUILDS)[number];

/** What a device is. */
export interface Traits {
  readonly build: Build;
  /** How long a download and a switch take. */
  readonly installS: number;
  /** It can download nothing, through no fault of a change. */
  readonly isBroken?: boolean;
  /** The values of its labels `site` and `model`. */
  readonly site?: string;
  readonly model?: string;
  /** Only the stories of change windows set it. A current agent then reports it, and that it supports windows. */
  readonly timeZone?: string;
  /** The newest schema of entries that its agent reports. Default 4 */
  readonly schema?: number;
}

export interface Flaw {
  /**
   * It cannot be downloaded, exits before it is ready, is late to pass its first health check, keeps crashing, or takes
   * the device off the network.
   */
  readonly symptom: "unavailable" | "neverStarts" | "startsSlowly" | "crashes" | "silences";
  /**
   * How long it runs before it becomes healthy, crashes or silences the device, counted from each start. After three
   * minutes, the agent calls a container that has crashed ready again.
   */
  readonly afterS: number;
  /** Whether the health check hangs during a slow start, so that the container never becomes unhealthy. */
  readonly checkHangs?: boolean;
  /** The part of a stack that exits with code 0 at each of those crashes. By default the client exits with 1. */
  readonly exitsWithZero?: "db" | "app";
  /** How long the client's health check has no result after such an exit. Default one tick */
  readonly startsAgainInS?: number;
  /** The devices that it harms. Default all */
  readonly only?: Partial<Build> & Pick<Traits, "site" | "model">;
  /** Devices that it leaves alone all the same, such as canaries that are unlike the rest. */
  readonly spares?: readonly string[];
}

export function harms({ only = {}, spares = [] }: Flaw, { id, traits }: { id: string; traits: Traits }): boolean {
  const facts: Record<string, unknown> = { ...traits, ...traits.build };
  return !spares.includes(id) && Object.entries(only).every(([name, value]) => facts[name] === value);
}

/** Such as `deployment undo web`. */
export const commandFor = (kind: Kind, verb: string) => `${RESOURCES[kind].noun} ${verb} ${RESOURCES[kind].name}`;

/** A mistyped secret keeps a container from starting. */
export const isTypo = (secret: string | undefined) => secret?.startsWith("typo") ?? false;

export const versionOf = (content: number) => `1.${content}.0`;
export const binaryOf = (content: number, { arch, form }: Build) => sha256Hex(`${content} ${arch} ${form}`);

/** The number in a version or an image. */
export function contentIn(text: string): number {
  return Number(/(?:^1\.|:)(\d+)/.exec(text)?.[1]);
}

/** The content of a workload: the highest number among its images. */
export function contentOf({ containers }: { readonly containers: readonly { readonly image: string }[] }): number {
  return Math.max(...containers.map(({ image }) => contentIn(image)));
}

export const imageOf = (name: string, content: number) => `registry.example/${name}:${content}`;

/** The first deployment's container, without its image. */
export const APP = { name: "app", secrets: [{ name: "key" }], healthCheck: { command: ["true"] } };

export function deploymentOfImage(image: string): Deployment {
  return image.includes("/cache:") ? "neighbour" : "deployment";
}

/** The members of a spec that hold its content. */
export function specOf(kind: Kind, content: number) {
  if (kind === "neighbour") return { podmanV0: { containers: [{ name: "cache", image: imageOf("cache", content) }] } };
  if (kind === "deployment") return { podmanV0: { containers: [{ ...APP, image: imageOf("app", content) }] } };
  const artifacts = BUILDS.map((build) => ({
    ...build,
    url: `https://artifacts.example/${content}/${build.arch}-${build.form}`,
    sha256: binaryOf(content, build),
    maxBytes: 1_000_000,
  }));
  return { version: versionOf(content), artifacts };
}

/** The usual soak in a story. A release's default of ten minutes would outlast every flaw, and make stories slow. */
export function usualSoak(kind: Kind): { soakSeconds: number | undefined } {
  return { soakSeconds: kind === "release" ? 45 : undefined };
}
