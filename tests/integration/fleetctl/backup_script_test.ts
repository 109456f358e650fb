/** `examples/backup-volumes.sh`, with the real answers about devices and a stand-in for the export. */
import { assert, assertEquals } from "@std/assert";
import { EXIT } from "../../../fleetctl/errors.ts";
import { runFleetctl } from "../../../fleetctl/run_fleetctl.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld, parseLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const SCRIPT = new URL("../../../examples/backup-volumes.sh", import.meta.url);
const SOURCE = await Deno.readTextFile(SCRIPT);
/** The templates with which the script lists the devices, and reads the holds of one. */
const LIST_FORMAT = `jsonpath={range .items[*]}${/^fields='(.*)'/m.exec(SOURCE)?.[1]}{"\\n"}{end}`;
const HOLDS_FORMAT = `jsonpath=${/jsonpath='(.*?)'/.exec(SOURCE)?.[1]}`;

/** Answers `get` from files. A device's export exits with the code in `DEVICE.code`, and its dry run with `DEVICE.dry`. */
const FLEETCTL = `#!/bin/sh
if [ "$2" = devices ]; then exec cat devices; fi
if [ "$2" = device ]; then exec cat "$3.holds"; fi
if [ "$7" = --dry-run ]; then echo "$3 refuses" >&2; exit "$(cat "$3.dry")"; fi
printf '%s\\n' "$*" >>exports
code=$(cat "$3.code")
case $code in ${EXIT.ok} | ${EXIT.killed}) : >"$6" ;; esac
exit "$code"
`;

const DATE = `#!/bin/sh
if [ "$1" = -d ]; then exec /bin/date "$@"; fi
exec /bin/date -d "$NOW" "$@"
`;

const BERLIN = { inventory: { timeZone: "Europe/Berlin" } };
const HOLD = { reason: "repair", until: "2037-03-01T00:00:00.000Z" };

/** A group of devices, and the folder of their backups. */
class Shops {
  private constructor(readonly dir: string, readonly fleet: MemoryFleet) {}

  static async open(stack: AsyncDisposableStack): Promise<Shops> {
    const { dir } = stack.use(await tempFolder());
    await Deno.writeTextFile(`${dir}/fleetctl`, FLEETCTL, { mode: 0o755 });
    await Deno.writeTextFile(`${dir}/date`, DATE, { mode: 0o755 });
    await Deno.writeTextFile(`${dir}/devices`, "");
    return new Shops(dir, await MemoryFleet.open());
  }

  /** @param status Null for a device that has never reported */
  async add(name: string, status: object | null = BERLIN, spec = {}): Promise<void> {
    const { store } = this.fleet;
    await this.fleet.device(name, ["shops"], status === null ? undefined : sampleDeviceStatus(status));
    const { resourceVersion = "" } = (await store.get("Device", name))?.metadata ?? {};
    assert((await store.changeSpec("Device", name, spec, resourceVersion)).ok);
    await this.#save("devices", ["get", "devices", "--group", "shops", "-o", LIST_FORMAT]);
    await this.#save(`${name}.holds`, ["get", "device", name, "-o", HOLDS_FORMAT]);
    await this.answer(name, EXIT.ok);
  }

  async answer(name: string, exportCode: number, dryRunCode: number = EXIT.ok): Promise<void> {
    await Deno.writeTextFile(`${this.dir}/${name}.code`, `${exportCode}`);
    await Deno.writeTextFile(`${this.dir}/${name}.dry`, `${dryRunCode}`);
  }

  /** Gives a device archives of these days of January. */
  async keep(name: string, firstDay: number, lastDay: number, suffix = "tgz"): Promise<void> {
    await Deno.mkdir(`${this.dir}/kept/${name}`, { recursive: true });
    for (let day = firstDay; day <= lastDay; day++) {
      await Deno.writeTextFile(`${this.dir}/kept/${name}/shop.2037-01-${day}.${suffix}`, "");
    }
  }

  archives(name: string): string[] {
    const files = Array.from(Deno.readDirSync(`${this.dir}/kept/${name}`), (file) => file.name);
    return files.filter((file) => file.endsWith(".tgz")).sort();
  }

  /** Runs the script at a time in Berlin, on a machine in that zone. Returns the devices that it has tried to export. */
  async backUp(time: string): Promise<{ code: number; err: string; exported: string[] }> {
    const { dir } = this;
    await Deno.writeTextFile(`${dir}/exports`, "");
    const env = { PATH: `${dir}:/usr/bin:/bin`, NOW: `2037-${time}+01:00`, TZ: "Europe/Berlin" };
    const { code, stderr } = await new Deno.Command(SCRIPT, { args: ["shops", "shop", "kept"], cwd: dir, env })
      .output();
    const lines = (await Deno.readTextFile(`${dir}/exports`)).split("\n").slice(0, -1);
    for (const line of lines) assertEquals((await parseLine(line)).kind, "run");
    return { code, err: new TextDecoder().decode(stderr), exported: lines.map((line) => line.split(" ")[2] ?? "") };
  }

  async #save(file: string, args: string[]): Promise<void> {
    const terminal = new MemoryTerminal();
    assertEquals(await runFleetctl(args, memoryWorld(this.fleet, terminal)), EXIT.ok, terminal.stderr);
    await Deno.writeTextFile(`${this.dir}/${file}`, terminal.stdout);
  }
}

const QUIET = { code: 0, err: "", exported: [] };

Deno.test("the backup script exports each device once in its night, unless it is held, retired or has never reported", async () => {
  await using stack = new AsyncDisposableStack();
  const shops = await Shops.open(stack);
  assertEquals(await shops.backUp("02-01T02:30"), { code: 1, err: "the group shops has no devices\n", exported: [] });

  await shops.add("berlin");
  await shops.add("held", BERLIN, { hold: HOLD });
  await shops.add("held-earlier", BERLIN, { hold: { ...HOLD, until: "2037-01-31T00:00:00.000Z" } });
  await shops.add("held-locally", { ...BERLIN, localHold: HOLD });
  await shops.add("never-seen", null);
  await shops.add("new-york", { inventory: { timeZone: "America/New_York" } });
  await shops.add("no-zone", {});
  await shops.add("retired", BERLIN, { retired: { at: HOLD.until } });
  await shops.keep("berlin", 17, 31);

  assertEquals(await shops.backUp("02-01T01:59"), QUIET);
  assertEquals(await shops.backUp("02-01T02:00"), { ...QUIET, exported: ["berlin", "held-earlier", "no-zone"] });
  const archives = shops.archives("berlin");
  assertEquals([archives.length, archives[0], archives[13]], [14, "shop.2037-01-19.tgz", "shop.2037-02-01.tgz"]);
  assertEquals(await shops.backUp("02-01T03:00"), QUIET);
  assertEquals(await shops.backUp("02-01T08:00"), { ...QUIET, exported: ["new-york"] });
});

Deno.test("the backup script tries again in each hour of the night, and deletes nothing after a failure", async () => {
  await using stack = new AsyncDisposableStack();
  const shops = await Shops.open(stack);
  await shops.add("till");
  await shops.keep("till", 17, 31);
  await shops.answer("till", EXIT.ok, EXIT.conflict);
  assertEquals(await shops.backUp("02-01T02:15"), { code: 1, err: "till refuses\n", exported: [] });
  await shops.answer("till", EXIT.error);
  for (const time of ["03:15", "04:59"]) {
    assertEquals(await shops.backUp(`02-01T${time}`), { code: 1, err: "", exported: ["till"] });
  }
  assertEquals(await shops.backUp("02-01T05:00"), QUIET);
  assertEquals(shops.archives("till").length, 15);
});

Deno.test("the backup script catches up by day after two missed nights, with one try a day", async () => {
  await using stack = new AsyncDisposableStack();
  const shops = await Shops.open(stack);
  await shops.add("till");
  assertEquals(await shops.backUp("01-31T12:15"), QUIET);
  assertEquals(await shops.backUp("02-01T12:15"), QUIET);

  await shops.answer("till", EXIT.unreachable, EXIT.unreachable);
  for (const time of ["02:15", "05:15"]) assertEquals(await shops.backUp(`02-02T${time}`), QUIET);
  await shops.answer("till", EXIT.unreachable);
  assertEquals(await shops.backUp("02-02T09:15"), { code: 1, err: "", exported: ["till"] });
  await shops.answer("till", EXIT.ok);
  assertEquals(await shops.backUp("02-02T10:15"), QUIET);

  assertEquals(await shops.backUp("02-03T09:15"), { ...QUIET, exported: ["till"] });
  assertEquals(await shops.backUp("02-04T09:15"), QUIET);
  assertEquals(await shops.backUp("02-05T09:15"), { ...QUIET, exported: ["till"] });
});

Deno.test("the backup script names every device whose newest backup is over three days old", async () => {
  await using stack = new AsyncDisposableStack();
  const shops = await Shops.open(stack);
  await shops.add("held", BERLIN, { hold: HOLD });
  await shops.add("never-seen", null);
  await shops.add("off");
  await shops.keep("held", 31, 31);
  await shops.answer("off", EXIT.unreachable, EXIT.unreachable);
  for (const day of ["01-31", "02-03"]) assertEquals(await shops.backUp(`${day}T12:15`), QUIET);

  const named = (name: string) => `${name} has had no backup of shop for 4 days\n`;
  assertEquals(await shops.backUp("02-04T12:15"), { code: 1, err: named("held") + named("off"), exported: [] });
  await shops.answer("off", EXIT.ok);
  assertEquals(await shops.backUp("02-04T13:15"), { code: 1, err: named("held"), exported: ["off"] });
});

Deno.test("the backup script counts and rotates archives with a kill, but keeps the newest without one", async () => {
  await using stack = new AsyncDisposableStack();
  const shops = await Shops.open(stack);
  await shops.add("till");
  await shops.keep("till", 10, 11);
  await shops.keep("till", 12, 31, "killed.tgz");
  await shops.answer("till", EXIT.killed);
  assertEquals(await shops.backUp("02-01T02:15"), { code: 1, err: "", exported: ["till"] });
  const [clean, ...killed] = shops.archives("till");
  assertEquals([clean, killed.length, killed.at(-1)], ["shop.2037-01-11.tgz", 14, "shop.2037-02-01.killed.tgz"]);
  assertEquals(await shops.backUp("02-01T03:15"), QUIET);

  await shops.answer("till", EXIT.ok);
  await shops.backUp("02-02T02:15");
  assertEquals([shops.archives("till").length, shops.archives("till")[0]], [14, "shop.2037-01-20.killed.tgz"]);
});
