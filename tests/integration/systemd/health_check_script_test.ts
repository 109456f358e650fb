/** The decisions of `health-check.sh`, with a fake Podman and crun. The lab's `health-checks` runs it with the real ones. */
import { assert, assertEquals } from "@std/assert";
import { spawnSync } from "node:child_process";
import { dirname } from "node:path";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";

/** Debian 12 uses the driver vfs by default, and the lab's devices use overlay. */
const FOLDER = "containers/vfs-containers/id";
const LOG = `${FOLDER}/healthcheck.log`;
const STATE = `${FOLDER}/userdata/harmony-fleet`;
const CONFIG = "crun/id/config.json";
const LONG_AGO = "2001-01-01T00:00:00Z";
/** Text that resembles the keys for which the script searches. */
const AWKWARD = '],"env":[ },"root":{ {"Start":"a","End":"b","ExitCode":0, \\n & é';
const PROCESS = { user: { uid: 7 }, args: ["serve", AWKWARD], env: [`A=${AWKWARD}`], cwd: "/" };

function logOf(Status: string, FailingStreak: number, ExitCode: number): string {
  const result = { Start: LONG_AGO, End: LONG_AGO, ExitCode, Output: AWKWARD };
  return JSON.stringify({ Status, FailingStreak, Log: [result, result] });
}

const UNHEALTHY = { [LOG]: logOf("unhealthy", 3, 1) };

/** The runtime folder of a user with one healthy container, whose check is the script `check`. */
class Runtime implements Disposable {
  readonly #root = Deno.makeTempDirSync();

  constructor(changes: Record<string, string> = {}) {
    this.write({
      [LOG]: logOf("healthy", 0, 0),
      [CONFIG]: JSON.stringify({ ociVersion: "1.0.2", process: PROCESS, root: { path: "/" } }),
      [`${FOLDER}/userdata/conmon.pid`]: "41",
      [`${FOLDER}/userdata/pidfile`]: `${Deno.pid}`,
      "definition": `30 ${JSON.stringify(["CMD", "probe", AWKWARD])}`,
      "check": "exit 0",
      "bin/podman": "cat definition",
      "bin/nsenter": 'while [ "$1" != crun ]; do shift; done; exec "$@"',
      "bin/crun": `echo $$ >${STATE}/pid; . ./check`,
      ...changes,
    });
  }

  write(files: Record<string, string>): void {
    for (const [path, text] of Object.entries(files)) {
      Deno.mkdirSync(dirname(`${this.#root}/${path}`), { recursive: true });
      Deno.writeTextFileSync(`${this.#root}/${path}`, text, { mode: 0o755 });
    }
  }

  read(path: string): string {
    return Deno.readTextFileSync(`${this.#root}/${path}`);
  }

  /** Runs the script several times, and says each time whether Podman would check. */
  run(times: number): string {
    const env = { PATH: `${this.#root}/bin:/usr/bin:/bin`, XDG_RUNTIME_DIR: this.#root };
    const args = [`${REPOSITORY_ROOT}/deploy/containers/health-check.sh`, "id"];
    const once = () => spawnSync("sh", args, { cwd: this.#root, env }).status === 77 ? "skipped" : "podman";
    return Array.from({ length: times }, once).join(" ");
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.#root, { recursive: true });
  }
}

Deno.test("health-check.sh skips Podman for a container that stays healthy, and changes only the last times", () => {
  using runtime = new Runtime();
  assertEquals(runtime.run(3), "podman skipped skipped");
  assertEquals(JSON.parse(runtime.read(`${STATE}/process.json`)), { ...PROCESS, args: ["probe", AWKWARD] });
  const log = runtime.read(LOG);
  const { End, Start } = JSON.parse(log).Log[1];
  assert(Date.parse(Start) > Date.parse(LONG_AGO) && End >= Start, log);
  assertEquals(log.replace(Start, LONG_AGO).replace(End, LONG_AGO), logOf("healthy", 0, 0));
});

Deno.test("health-check.sh runs an image's own check through the shell", () => {
  using runtime = new Runtime({ definition: `30 ${JSON.stringify(["CMD-SHELL", AWKWARD])}` });
  assertEquals(runtime.run(2), "podman skipped");
  assertEquals(JSON.parse(runtime.read(`${STATE}/process.json`)).args, ["/bin/sh", "-c", AWKWARD]);
});

Deno.test("health-check.sh leaves all checks to Podman for ten minutes after one has failed", () => {
  using runtime = new Runtime({ check: "exit 77" });
  const uptimeS = () => parseInt(Deno.readTextFileSync("/proc/uptime"));
  const beforeS = uptimeS();
  assertEquals(runtime.run(2), "podman podman");
  const suspendedAtS = Number(runtime.read(`${STATE}/suspended-until`)) - 600;
  assert(suspendedAtS >= beforeS && suspendedAtS <= uptimeS());
  runtime.write({ check: "exit 0" });
  assertEquals(runtime.run(1), "podman");
  runtime.write({ [`${STATE}/suspended-until`]: `${uptimeS()}\n` });
  assertEquals(runtime.run(1), "skipped");
});

Deno.test("health-check.sh lets Podman confirm a lasting failure now and then, and see a recovery at once", () => {
  using runtime = new Runtime({ ...UNHEALTHY, check: "exit 2" });
  assertEquals(runtime.run(3), "podman podman skipped");
  runtime.write({ [`${STATE}/confirmed-until`]: "0\n" });
  assertEquals(runtime.run(2), "podman skipped");
  runtime.write({ check: "exit 0" });
  assertEquals(runtime.run(1), "podman");
});

const LEFT_TO_PODMAN: Record<string, Record<string, string>> = {
  "the container is starting": { [LOG]: logOf("starting", 0, 0) },
  "Podman is counting failures": { [LOG]: logOf("healthy", 1, 1), check: "exit 1" },
  "Podman's last check has timed out": { [LOG]: logOf("unhealthy", 3, -1), check: "exit 1" },
  "the status changes during the check": { next: logOf("starting", 0, 0), check: `cp next ${LOG}` },
  "the check hangs": { ...UNHEALTHY, definition: '1 ["CMD","probe"]', check: "exec sleep 600" },
  "nsenter fails": { ...UNHEALTHY, "bin/nsenter": "exit 1" },
  "crun fails": { ...UNHEALTHY, check: `echo refused >${STATE}/errors; exit 1` },
  "crun starts no process": { "bin/crun": "exit 0" },
  "crun has no configuration": { [CONFIG]: "" },
  "crun's configuration has another format": { [CONFIG]: JSON.stringify({ process: PROCESS }, null, 2) },
  "Podman's results have another format": { [LOG]: '{"Status":"healthy","FailingStreak":0,"Results":[]}' },
  "Podman does not describe the check": { "bin/podman": "exit 125" },
  "the check is of another kind": { definition: '30 ["probe"]' },
  "Podman would join several words for the shell": { definition: '30 ["CMD-SHELL","probe","--all"]' },
};

for (const [condition, changes] of Object.entries(LEFT_TO_PODMAN)) {
  Deno.test(`health-check.sh leaves the check to Podman if ${condition}`, () => {
    using runtime = new Runtime(changes);
    assertEquals(runtime.run(3), "podman podman podman");
  });
}
