/**
 * Points out a service that runs `ping`. Docker grants every container the capability `NET_RAW`, which many builds of
 * `ping` need, and Podman does not. On the host's network, the capability does not help a rootless container.
 *
 * @module
 */
import type { Field } from "./field.ts";

interface Container {
  readonly networkMode?: string | undefined;
  readonly entrypoint?: string[] | undefined;
  readonly command?: string[] | undefined;
  readonly healthCheck?: { readonly command: string[] } | undefined;
  readonly capabilities: { readonly add: string[]; readonly drop: string[] };
}

/**
 * Matches a word that can come before a program's name in a command: a shell keyword, a wrapper such as `timeout`, or
 * the wrapper's option or number.
 */
const PREFIX_REGEXP = /^(?:!|if|then|elif|else|while|until|do|exec|(?:\S*\/)?(?:busybox|timeout|watch)|-\S+|\d+\w?)$/;
const PING_REGEXP = /^(?:\/\S*\/)?ping[46]?$/;

/** Whether a command runs `ping` as a program. `redis-cli ping` and `curl localhost/ping` do not count. */
function runsPing(words: readonly string[]): boolean {
  // Also check each argument by itself, because it could be a shell script, as in `sh -c "ping host"`.
  const commands = [words.join(" "), ...words].flatMap((script) => script.split(/[;&|(){`\n]/));
  return commands.some((command) => {
    const parts = command.trim().split(/\s+/);
    const index = parts.findIndex((part) => !PREFIX_REGEXP.test(part));
    return PING_REGEXP.test(parts[index] ?? "") && index + 1 < parts.length;
  });
}

export function notePing(
  { capabilities, command = [], entrypoint = [], healthCheck, networkMode }: Container,
  service: Field,
): void {
  if (!runsPing([...entrypoint, ...command]) && !runsPing(healthCheck?.command ?? [])) return;
  if (networkMode === "host") return service.note("hostNetworkPing");
  const isDecided = [...capabilities.add, ...capabilities.drop].some((name) => name === "NET_RAW" || name === "ALL");
  if (!isDecided) service.note("ping");
}
