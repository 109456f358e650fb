/**
 * `fleetctl completion`, and the hidden `__complete` that its scripts call.
 *
 * @module
 */
import { Argument, type Command } from "commander";
import { complete, FILES, type ListResources } from "../completion/candidates.ts";
import { SCRIPTS } from "../completion/scripts.ts";
import { EXIT } from "../errors.ts";
import type { CommandRunner } from "../runner.ts";

/** How long shell completion waits for the fleet, in ms: the prompt is frozen meanwhile. */
const COMPLETION_TIMEOUT_MS = 5_000;

const HELP = `
Completes commands and options, and the names, labels and groups in your fleet.

Examples:
  eval "$(fleetctl completion bash)"  in ~/.bashrc
  eval "$(fleetctl completion zsh)"   in ~/.zshrc, after compinit
  fleetctl completion fish | source   in ~/.config/fish/config.fish`;

export function addCompletion(root: Command, runner: CommandRunner): void {
  const { environment, terminal } = runner.world;
  root.command("completion").description("print a completion script for bash, zsh or fish")
    .addArgument(new Argument("<shell>", "your shell").choices(Object.keys(SCRIPTS)))
    .addHelpText("after", HELP)
    .action((shell: keyof typeof SCRIPTS) => terminal.out(SCRIPTS[shell]));
  root.command("__complete", { hidden: true }).argument("<line>").action(async (line: string) => {
    const candidates = await complete(root, line, environment("HOME"), quietListing(runner));
    await terminal.out((candidates === FILES ? [FILES] : candidates).map((text) => `${text}\n`).join(""));
  });
}

/** A prompt must neither hang nor fill with errors, so a slow or unreachable fleet simply has no resources. */
function quietListing(runner: CommandRunner): ListResources {
  return async (kind) => {
    const { signal, terminal } = runner.world;
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), COMPLETION_TIMEOUT_MS);
    const quiet = runner.with({
      signal: AbortSignal.any([signal, deadline.signal]),
      terminal: { ...terminal, err: () => Promise.resolve() },
    });
    let resources: Awaited<ReturnType<ListResources>> = [];
    await quiet.connected(async (_, { fleet }) => {
      resources = await fleet.store.list(kind);
      return EXIT.ok;
    }, {}).catch(() => {});
    clearTimeout(timer);
    return resources;
  };
}
