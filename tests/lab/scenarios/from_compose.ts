/**
 * Moves a Compose project from the real Docker to the agent by the commands of its guide, and then releases it. A client
 * outside the device judges every step.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { gunzipSync } from "node:zlib";
import { reportedDeployments } from "../../../testing/agent/reported_deployments.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { examplesOf, firstMissingLine } from "../../e2e/demo/page_examples.ts";
import { DOCKER_TOOLS, installDocker } from "../from_compose/lab_docker.ts";
import { pushShopImages } from "../from_compose/shop_images.ts";
import {
  commitProject,
  NOTE_PATH,
  PASSWORD,
  shopFlows,
  type ShopRelease,
  writeProject,
} from "../from_compose/shop_project.ts";
import { follow, GuideSteps, readPage } from "../guides.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { askPodman, LIST_DEPLOYED, PODMAN_STORAGE, runPodman, trustRegistry } from "../lab_podman.ts";
import { STACK_TOOLS, untilStackIs } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";
import { skipWatch } from "../skip_watch.ts";
import { Workstation } from "../workstation.ts";

const GUIDE = "docs/guides/move-from-compose.md";
const COPY_SCRIPT = new URL("../../../deploy/copy-docker-data.sh", import.meta.url);
const FIRST: ShopRelease = { version: "1", greeting: "shipped" };
/** The greeting of the flows, and the note, that the client saves under Docker. */
const SAVED = "saved on the device";
const RECEIPT = "2 coffees";
const COPY_REGEXP = /\/\.saved-edits\/\S+/;
const NOTE_VOLUME = "shop_file_note.txt";

/** The parties of the story. */
interface Move {
  readonly lab: LabFleet;
  readonly registry: RealRegistry;
  readonly guide: GuideSteps;
  readonly admin: Workstation;
  readonly fleetctl: Fleetctl;
  readonly client: StackClient;
}

/** Asserts that the client gets the answers of a version, and has lost neither a row nor a file. */
async function assertServes({ client }: Move, version: string, greeting = SAVED, note = greeting): Promise<void> {
  await client.served(version);
  const wanted = {
    "/": `Shop ${version}`,
    "/assets/app.js": version,
    "/assets/from-docker.txt": "kept",
    "/greeting": greeting,
    "/receipt": RECEIPT,
    "/note": note,
    "/password": PASSWORD,
  };
  for (const [path, answer] of Object.entries(wanted)) assertEquals(await client.ask("GET", path), answer, path);
}

/** Types the guide's next step on the workstation, and returns its commands and their output. */
async function followOnWorkstation({ admin, guide }: Move): Promise<{ commands: string; output: string }> {
  const { commands, shown } = guide.next("workstation");
  const output = await admin.run(`exec 2>&1; cd shop\n${commands}`);
  assertEquals(firstMissingLine(shown.split("\n"), output), undefined, output);
  return { commands, output };
}

async function startUnderDocker(move: Move): Promise<void> {
  const { client, lab: { device, fleet }, registry } = move;
  await writeProject(`${fleet.directory}/share/shop`, registry.host, FIRST);
  await device.sh("mkdir /root/release");
  await device.write("/root/release/copy-docker-data.sh", await Deno.readTextFile(COPY_SCRIPT), "0755");
  await type(
    device,
    `cp -r /mnt/share/shop /opt/ && cd /opt/shop
    chown -R 1000:1000 data note.txt
    install -d -o 999 -g 999 -m 700 /srv/shop-db
    docker compose up --detach --quiet-pull
    echo kept >"$(docker volume inspect --format '{{.Mountpoint}}' shop_assets)/from-docker.txt"`,
  );
  await client.served(FIRST.version);
  await saveFlows(move, SAVED);
  await saveNote(move, SAVED);
  assertEquals(await client.ask("PUT", "/receipt", { type: "text/plain", text: RECEIPT }), "stored");
  await assertServes(move, FIRST.version);
}

/** Presses Deploy in Node-RED's editor. Node-RED then replaces `flows.json` by a rename. */
async function saveFlows({ client }: Move, greeting: string): Promise<void> {
  assertEquals(await client.ask("POST", "/red/flows", { type: "application/json", text: shopFlows(greeting) }), "");
  await waitUntil("the saved flows to answer", async () => await client.ask("GET", "/greeting") === greeting, 30_000);
}

async function saveNote({ client }: Move, text: string): Promise<void> {
  assertEquals(await client.ask("PUT", "/note", { type: "text/plain", text }), "stored");
}

/** Runs the one command that the conversion has printed for the password. */
async function setPassword({ admin }: Move, notes: string): Promise<void> {
  const commands = notes.match(/fleetctl secret set \S+ --group [\w-]+/g) ?? [];
  assertEquals(commands.length, 1, notes);
  await admin.run(`printf %s ${PASSWORD} | ${commands[0]}`);
}

/** Asserts that the password is in no manifest, and in no version of the history, not even in a packed file. */
async function assertPasswordIsPrivate({ admin, fleetctl }: Move): Promise<void> {
  const texts = {
    "the manifest": await Deno.readTextFile(`${admin.directory}/shop/shop.yaml`),
    "the deployment": await fleetctl("get", "deployment", "shop", "-o", "json"),
    "the history": await fleetctl("deployment", "history", "shop", "-o", "json"),
  };
  for (const [what, text] of Object.entries(texts)) {
    assertStringIncludes(text, "TILL_PASSWORD", `${what} lacks the variable`);
    const packed = [...text.matchAll(/H4sI[\w+/=]+/g)].map(([gzip]) => gunzipSync(Uint8Array.fromBase64(gzip)));
    assert(![text, ...packed].join().includes(PASSWORD), `${what} has the password`);
  }
}

/** The guide's steps 2 and 3, with a reboot between them. The copy meets running containers, a full disk and power cuts. */
async function stopAndCopy({ guide, lab }: Move): Promise<void> {
  const { device } = lab;
  const [stop, copy] = [guide.next("device"), guide.next("device")];
  const tryCopy = () => type(device, `(${copy.commands}\n) 2>&1 || echo "exit code $?"`);
  assertMatch(await tryCopy(), /the container shop-node-red-1 uses it.*\nexit code 1$/);

  await follow(device, stop);
  await device.shutDown("reboot");
  await device.boot();
  await lab.agentReady("1.0.0");
  const states = await type(device, "systemctl start docker; docker ps --all --format '{{.State}}'");
  assertEquals(states.split("\n"), ["exited", "exited", "exited", "exited"]);

  const filler = `${PODMAN_STORAGE}/filler`;
  await device.sh(`fallocate -l $(($(df -B1M --output=avail ${PODMAN_STORAGE} | tail -n 1) - 110))M ${filler}`);
  assertMatch(await tryCopy(), /MiB free, but needs.*\nexit code 1$/);
  await device.sh(`rm ${filler}`);

  await device.sh(`
    setsid /root/release/copy-docker-data.sh /srv/shop-db=shop_db >/dev/null 2>&1 &
    timeout 60 sh -c 'until [ -d ${PODMAN_STORAGE}/volumes/shop_db/fleet-copying/data/data ]; do sleep 0.01; done'
    kill -STOP $!`);
  await cutPower(lab);

  await follow(device, copy);
  await cutPower(lab);
  assertEquals((await tryCopy()).match(/already copied/g)?.length, 5);
}

async function cutPower(lab: LabFleet): Promise<void> {
  await lab.device.cut();
  await lab.device.boot();
  await lab.agentReady("1.0.0");
}

/** Asserts that Node-RED runs under an init, and that the containers see the owners and modes that Docker's saw. */
async function assertContainers({ admin }: Move): Promise<void> {
  const exec = async (service: string, command: string) =>
    (await admin.run(`fleetctl exec ${DEVICE_ID} shop/${service} -- ${command}`)).trim();
  assertMatch(await exec("node-red", "cat /proc/1/comm"), /init/);
  assertEquals(await exec("db", "stat -c %u:%g:%a /var/lib/postgresql"), "999:999:700");
  assertEquals(
    await exec("node-red", `stat -c %u:%g /data /data/flows.json /uploads ${NOTE_PATH} | sort -u`),
    "1000:1000",
  );
}

async function savedEdits({ lab }: Move): Promise<string[]> {
  const [report] = await reportedDeployments(lab.fleet.bus, DEVICE_ID);
  return (report?.savedEdits ?? []).map(({ path }) => path).sort();
}

/** Fetches a displaced file by the manual's command, from the copy that `fleetctl describe` names. */
async function fetchDisplaced({ admin, fleetctl }: Move, name: string): Promise<string> {
  const findCopy = async () =>
    (await fleetctl("describe", "device", DEVICE_ID)).match(new RegExp(COPY_REGEXP, "g"))
      ?.find((copy) => copy.endsWith(name));
  const copy = await waitUntil("the saved edit to be described", findCopy, 60_000, 1_000);
  const [example = ""] = /^fleetctl exec .*saved-edits.*$/m.exec(readPage("docs/guides/compose.md")) ?? [];
  await admin.run(example.replace("device-1", DEVICE_ID).replaceAll("flows.json", name).replace(COPY_REGEXP, copy));
  return await Deno.readTextFile(`${admin.directory}/${name}`);
}

/** @param convert The guide's commands that convert and apply the project */
async function releaseAndUndo(move: Move, convert: string): Promise<void> {
  const { admin, fleetctl, lab, registry } = move;
  const release = async (next: ShopRelease, ends: "Ready" | "Held") => {
    await commitProject(`${admin.directory}/shop`, registry.host, next);
    await admin.run(`cd shop\n${convert}`);
    await untilStackIs(fleetctl, ends);
    await assertPasswordIsPrivate(move);
  };

  await release({ ...FIRST, version: "2" }, "Ready");
  await assertServes(move, "2");
  assertEquals(await savedEdits(move), []);

  // The next two releases change the flows and the note, and so displace the saved ones.
  await release({ version: "broken", greeting: "never served" }, "Held");
  await assertServes(move, "2");

  await release({ version: "3", greeting: "released" }, "Ready");
  await assertServes(move, "3", "released");
  assertStringIncludes(await fetchDisplaced(move, "flows.json"), SAVED);
  assertEquals(await fetchDisplaced(move, "note.txt"), SAVED);
  assertEquals(await savedEdits(move), ["/flows.json", "/note.txt"]);
  const isReported = async () => (await fleetctl("status")).includes("(EditsSaved)");
  await waitUntil("status to report the saved edit", isReported, 60_000, 1_000);

  await fleetctl("deployment", "undo", "shop", "--to", "2", "--yes");
  await untilStackIs(fleetctl, "Ready");
  await assertServes(move, "2");

  await cutPower(lab);
  await assertServes(move, "2");
}

/** What is written to the single file, and the mode that it is given, outlast all that can happen to its container. */
async function keepSingleFile(move: Move): Promise<void> {
  const { admin, fleetctl, lab } = move;
  const exec = (command: string) => admin.run(`fleetctl exec ${DEVICE_ID} shop/node-red -- ${command}`);
  const note = "written after the move";
  await exec(`node -e 'fs.chmodSync("${NOTE_PATH}", 0o640)'`);
  await saveNote(move, note);
  await cutPower(lab);
  await assertServes(move, FIRST.version, SAVED, note);

  await skipWatch(lab.device);
  await waitUntil("the agent to answer", () => exec("node --version").then(() => true, () => false), 180_000, 500);
  await fleetctl("volume", "export", DEVICE_ID, "shop", "--volume", NOTE_VOLUME, "-o", "note.tgz", "--yes");
  await assertServes(move, FIRST.version, SAVED, note);
  await saveNote(move, "written after the export");
  await fleetctl("volume", "import", DEVICE_ID, "-f", "note.tgz", "--yes");
  await assertServes(move, FIRST.version, SAVED, note);
  assertEquals((await exec(`stat -c %u:%g:%a ${NOTE_PATH}`)).trim(), "1000:1000:640");

  assertEquals((await runPodman(lab.device, "volume", "prune", "--force")).code, 0);
  await fleetctl("restart", DEVICE_ID, "shop/node-red");
  await assertServes(move, FIRST.version, SAVED, note);
  await meetLink(move, note);
  await saveNote(move, SAVED);
}

/** A link in the file's place is followed neither by Podman's own restart nor by the agent, which says what is wrong. */
async function meetLink(move: Move, note: string): Promise<void> {
  const { fleetctl, lab: { device } } = move;
  const path = `${PODMAN_STORAGE}/volumes/${NOTE_VOLUME}/_data/note.txt`;
  await device.sh(
    `echo outside >/srv/outside; chmod 666 /srv/outside; mv ${path} ${path}.aside; ln -s /srv/outside ${path}`,
  );
  assertEquals((await runPodman(device, "restart", "shop.node-red")).code, 0);
  await assertServes(move, FIRST.version, SAVED, note);

  assertEquals((await runPodman(device, "rm", "--force", "shop.node-red")).code, 0);
  const isReported = async () => (await fleetctl("describe", "device", DEVICE_ID)).includes("is not a regular file");
  await waitUntil("the refusal of the link", isReported, 120_000, 1_000);
  await device.sh(`mv ${path}.aside ${path}`);
  await assertServes(move, FIRST.version, SAVED, note);
}

/** Docker's data must be as it was before the move, so the later rows and flows are gone. */
async function goBack(move: Move, lastRowOfDocker: number): Promise<void> {
  const { client, guide, lab: { device } } = move;
  await followOnWorkstation(move);
  const isGone = async () => JSON.parse(await askPodman(device, LIST_DEPLOYED)).length === 0;
  await waitUntil("the deployment to leave the device", isGone, 120_000, 1_000);
  const { acknowledged } = client.record;
  const laterRows = acknowledged.splice(acknowledged.indexOf(lastRowOfDocker) + 1);
  await follow(device, guide.next("device"));
  await assertServes(move, FIRST.version);
  assert(
    !(await client.ask("GET", "/api/sales"))?.includes(`${laterRows[0]}`),
    "a later row has reached Docker's data",
  );
  assertEquals(await type(device, "docker inspect --format '{{.HostConfig.RestartPolicy.Name}}' shop-db-1"), "always");
}

async function play(move: Move): Promise<void> {
  await startUnderDocker(move);

  const { commands: convert, output: notes } = await followOnWorkstation(move);
  await setPassword(move, notes);
  await assertPasswordIsPrivate(move);
  await stopAndCopy(move);
  const lastRowOfDocker = move.client.record.acknowledged.at(-1) ?? 0;
  await followOnWorkstation(move);
  await assertContainers(move);
  await assertServes(move, FIRST.version);

  await keepSingleFile(move);
  await releaseAndUndo(move, convert);
  await saveFlows(move, "saved after the move");
  await goBack(move, lastRowOfDocker);
  assertEquals(move.guide.left, []);
}

/** What both engines say about the stack, for the report of a failure. */
async function describeStack({ fleetctl, lab: { device } }: Move): Promise<string> {
  const ofDocker = await type(device, "cd /opt/shop; docker compose logs --tail 10").catch(String);
  return `${ofDocker}\n${await fleetctl("describe", "device", DEVICE_ID).catch(String)}`;
}

export const FROM_COMPOSE: Scenario = {
  name: "from-compose",
  title: "nginx, Node-RED, PostgreSQL and a job move from Docker by the guide, and keep their data through releases",
  options: { setupOptions: "--podman --allow-exec" },
  tools: ["git", "npm", ...STACK_TOOLS, ...DOCKER_TOOLS],
  async run(lab) {
    const { device, fleet: { directory }, kind } = lab;
    await using registry = await RealRegistry.start(`${directory}/stack-registry`, kind.hostAddress);
    await Promise.all([pushShopImages(registry, directory), installDocker(lab, registry)]);
    await trustRegistry(device, registry);

    const page = readPage(GUIDE).replaceAll("till-1", DEVICE_ID).replaceAll("[shops]", `[${GROUP}]`);
    await commitProject(`${directory}/shop`, registry.host, FIRST);
    for (const file of examplesOf(page)) {
      if (file.kind === "file") await Deno.writeTextFile(`${directory}/shop/${file.name}`, file.text);
    }
    await runProgram("sh", ["-c", "mkdir bin && ln -s ../fleetctl bin/"], { cwd: directory });

    await withOperator(lab, async (fleetctl) => {
      await using client = new StackClient(device);
      const guide = new GuideSteps(page, { sharesNetwork: false });
      const move = { lab, registry, guide, admin: new Workstation(directory), fleetctl, client };
      await play(move).catch(async (cause) => {
        throw new Error(await describeStack(move), { cause });
      });
    });
  },
};
