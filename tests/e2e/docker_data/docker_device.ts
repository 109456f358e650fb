/**
 * A folder that imitates a device with Docker's data, for the tests of `copy-docker-data.sh`.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { type ProgramResult, runProgram, tryProgram } from "../../../testing/run_program.ts";

export const SCRIPT = fileURLToPath(new URL("../../../deploy/copy-docker-data.sh", import.meta.url));
const FAKES = fileURLToPath(new URL("fake_programs.sh", import.meta.url));

/** The script finds only the programs in `bin`, so it can never reach this machine's Docker or Podman. */
const SET_UP = `
  mkdir bin volumes data data/lib data/empty
  for name in df docker getent id podman runuser sync; do ln -s "$0" bin/$name; done
  for name in awk bash cat cut du env find flock grep head mkdir mv realpath rm rmdir sh sha256sum sort stat tail tar tee; do
    ln -s "$(command -v $name)" bin/
  done
  touch hook steps docker-mounts podman-containers podman-volume-device
  echo 0 >uid
  echo 0 0 4294967295 >id-map
  echo 5000 90000 80000 >free
  echo "fleet-agent:x:997:997::$PWD:/bin/false" >passwd

  cd data
  echo '[]' >flows.json
  seq 20000 >lib/rows
  echo secret >'.a name
with two lines'
  ln lib/rows same-rows
  ln -s /nowhere link
  mkfifo pipe
  chmod 600 flows.json
  chmod 750 . lib
  touch -d 2020-02-02 flows.json`;

const DESCRIBE = `
  find . -printf '%p %y %m %U:%G %n %T@ %l\\n' | sort
  find . -type f -exec sha256sum {} + | sort`;

interface DockerMount {
  /** A path below the device's folder. */
  readonly source: string;
  readonly volume?: string;
  readonly isRunning?: boolean;
  readonly isWritable?: boolean;
  readonly restart?: string;
}

/** It has the folder `./data`, and no volumes yet. */
export class DockerDevice implements AsyncDisposable {
  private constructor(readonly dir: string) {}

  static async create(): Promise<DockerDevice> {
    const dir = await Deno.realPath(await Deno.makeTempDir());
    await runProgram("sh", ["-euc", SET_UP, FAKES], { cwd: dir });
    return new DockerDevice(dir);
  }

  /** Runs the script in a process group of its own, which a hook may kill. */
  copy(...args: string[]): Promise<ProgramResult> {
    const command = ["env", "-i", `PATH=${this.dir}/bin`, SCRIPT, ...args];
    return tryProgram("setsid", ["--wait", ...command], { cwd: this.dir });
  }

  sh(script: string): Promise<string> {
    return runProgram("sh", ["-euc", script], { cwd: this.dir });
  }

  /** Sets a file of `fake_programs.sh`. */
  set(name: string, text: string): Promise<void> {
    return Deno.writeTextFile(`${this.dir}/${name}`, `${text}\n`);
  }

  /** Gives Docker the container `shop-app-1`, with this mount at `/data`. */
  mount({ source, volume = "", isRunning = false, isWritable = true, restart = "no" }: DockerMount): Promise<void> {
    const fields = ["/shop-app-1", isRunning, restart, isWritable, volume, "/data", `${this.dir}/${source}`];
    return this.set("docker-mounts", fields.join("|"));
  }

  /** Lists the types, modes, owners, links, times and contents of a folder's files. */
  describe(folder: string): Promise<string> {
    return runProgram("sh", ["-euc", DESCRIBE], { cwd: `${this.dir}/${folder}` });
  }

  names(folder: string): string[] {
    return Array.from(Deno.readDirSync(`${this.dir}/${folder}`), ({ name }) => name).sort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.dir, { recursive: true });
  }
}
