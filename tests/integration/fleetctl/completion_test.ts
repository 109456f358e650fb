/** Presses Tab in real shells, on a terminal that script(1) provides. */
import { assertEquals } from "@std/assert";
import { missingProgram } from "../../../testing/find_program.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { FleetctlOnNats } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";

const WAIT_MS = 60_000;

const SHELLS = {
  bash: { start: "bash --norc", load: 'eval "$(fleetctl completion bash)"' },
  zsh: { start: "zsh -f", load: 'autoload compinit; compinit -uD; eval "$(fleetctl completion zsh)"' },
  fish: { start: "fish --no-config", load: "set fish_autosuggestion_enabled 0; fleetctl completion fish | source" },
};

/** The keys, and the arguments that they result in. */
const LINES = {
  "desc\tdevice/ki\tend": "describe device/kiosk-7 end",
  "get devices --selector=si\tl\tend": "get devices --selector=site=lab end",
  "apply --file=rel\tend": "apply --file=release.yaml end",
};

for (const [shell, { start, load }] of Object.entries(SHELLS)) {
  const missing = missingProgram(shell, "script");
  const name = `${shell} completes commands, names, labels and files${missing ? ` (skipped: ${missing})` : ""}`;
  Deno.test(name, { ignore: missing !== null }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const world = cleanup.adopt(await FleetctlOnNats.open(), (opened) => opened.close());
    const { directory } = world;
    await (await world.store()).create("Device", { name: "kiosk-7", labels: { site: "lab" }, spec: { groups: [] } });
    await world.file("release.yaml", "");
    const log = await world.file("typed", "");
    const real = (await fromBundle("fleetctl"))([]).map((word) => `'${word}'`).join(" ");
    const wrapper = `#!/bin/sh\ncase $1 in *complet*) exec ${real} "$@";; esac\necho "$*" >>'${log}'\n`;
    await Deno.chmod(await world.file("fleetctl", wrapper), 0o755);
    const ownFiles = {
      HISTFILE: "/dev/null",
      INPUTRC: "/dev/null",
      XDG_CONFIG_HOME: directory,
      XDG_DATA_HOME: directory,
    };
    const env = { ...ownFiles, PATH: `${directory}:${Deno.env.get("PATH")}`, TERM: "dumb" };
    const child = new Deno.Command("script", {
      args: ["-qfc", start, "/dev/null"],
      cwd: directory,
      env: world.environment({ env }),
      clearEnv: true,
      stdin: "piped",
      stdout: "null",
    }).spawn();
    const keyboard = child.stdin.getWriter();
    cleanup.defer(async () => {
      await keyboard.write(new TextEncoder().encode("exit\n"));
      await child.status;
      await keyboard.close();
    });
    const lines = [load, ...Object.keys(LINES).map((keys) => `fleetctl ${keys}`)];
    await keyboard.write(new TextEncoder().encode(`${lines.join("\n")}\n`));
    const typed = () => Deno.readTextFileSync(log).split("\n").slice(0, -1);
    await waitUntil("the completed lines", () => typed().length === lines.length - 1, WAIT_MS);
    assertEquals(typed(), Object.values(LINES));
  });
}
