/**
 * Follows `docs/guides/access.md` with a real nginx and a real device: a program and a person look after one region, and
 * the program's revoked token stays refused after a restore.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { loginLocation } from "../../e2e/dashboard/login_proxy.ts";
import { follow, GuideSteps, HOST, readPage } from "../guides.ts";
import type { LabDevice } from "../lab_device.ts";
import { DOWNLOADS } from "../lab_downloads.ts";
import { askPodman } from "../lab_podman.ts";
import { installSite, SERVER_NAME } from "../lab_site.ts";
import { ensurePackageMirror } from "../package_mirror.ts";
import { shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

/** A device of another region. It never connects, because only its name matters. */
const FOREIGN = "south-till";
const SITE = "/etc/nginx/conf.d/harmony-fleet.conf";
const OLD_TOKEN = "north-bot.token";
const NEW_TOKEN = "new.token";
/** Burns CPU until its first restart, which keeps the container's files. */
const BURN = "[ -e /burned ] || { : >/burned; echo stuck in a loop; while :; do :; done; }; exec sleep 3600";

/** A command that prints an answer's body, and then its status. */
const curl = (options: string, path: string) =>
  `curl -s --cacert fleet-ca.pem -w ' %{http_code}' ${options} https://${SERVER_NAME}${path}`;
const asProgram = (tokenFile: string, path = "/api/v1/devices") =>
  curl(`-H "Authorization: Bearer $(cat ${tokenFile})"`, path);
const asPerson = (name: string, path: string) => curl(`-u ${name}:secret`, `/fleet${path}`);

function apply(kind: string, metadata: object, spec: object): string {
  return `echo '${JSON.stringify({ apiVersion: API_VERSION, kind, metadata, spec })}' | fleetctl apply -f -`;
}

/** Gives the server a package source with nginx and Python, and the team's dashboard. */
async function prepareServer(server: LabDevice): Promise<void> {
  const mirror = await ensurePackageMirror(server.system, ["nginx", "python3"]);
  await runProgram("cp", ["-R", mirror, server.hostPath("/srv/mirror")]);
  await type(
    server,
    `rm -f /etc/apt/sources.list.d/*
    echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
    apt-get update; apt-get install -y python3
    cp ~/release/systemd/fleet-dashboard.service /etc/systemd/system/`,
  );
}

/** @returns the id of the northern device, which now runs a quiet container and a busy one */
async function deploy(server: LabDevice): Promise<string> {
  const id = (await shows(server, "fleetctl get devices -o name", /^device\/\S+$/)).replace("device/", "");
  const common = { image: `${DOWNLOADS.name}/app:1`, stopTimeoutSeconds: 1 };
  const containers = [
    { ...common, name: "quiet", command: ["/bin/sleep", "3600"] },
    { ...common, name: "busy", command: ["/bin/sh", "-c", BURN] },
  ];
  const spec = { allowedGroups: ["edge"], targetSelector: {}, soakSeconds: 0, podmanV0: { containers } };
  await type(
    server,
    `fleetctl label device ${id} region=north
    ${apply("Device", { name: FOREIGN, labels: { region: "south" } }, { groups: ["spare"] })}
    ${apply("FleetDeployment", { name: "till" }, spec)}
    fleetctl wait deployment/till --for condition=Ready --timeout 3m`,
  );
  return id;
}

async function assertProgramRestarts(server: LabDevice, till: LabDevice, id: string): Promise<void> {
  const startOf = async (name: string) =>
    Date.parse(JSON.parse(await askPodman(till, `GET /libpod/containers/till.${name}/json`)).State.StartedAt);
  const [quiet, busy] = [await startOf("quiet"), await startOf("busy")];
  const output = await type(
    server,
    `python3 -I release/examples/busiest_container.py https://${SERVER_NAME}/api/v1/openapi.json \\
      --ca fleet-ca.pem --token-file ${OLD_TOKEN} --restart`,
  );
  const lines = [`${id} is up`, `till/busy on ${id} uses [1-9]\\d*% of a core`, "\\S+ stuck in a loop", "Restarted"];
  assertMatch(output, new RegExp(`^${lines.join("\n")}$`));
  assert(await startOf("busy") > busy, "the busy container has not started again");
  assertEquals(await startOf("quiet"), quiet);
  for (const route of ["", "/logs", "/usage"]) {
    assertMatch(await type(server, asProgram(OLD_TOKEN, `/api/v1/devices/${FOREIGN}${route}`)), /"E_NOT_FOUND".* 404$/);
  }
}

/** Puts the manual's login into the shipped site. Eve has a password, but no rule. */
async function addLogin(server: LabDevice, proxySecret: string): Promise<void> {
  const users = ["maria", "ana", "eve"].map((name) => `${name}:{PLAIN}secret\n`);
  await server.write("/etc/nginx/fleet.htpasswd", users.join(""));
  await server.write(SITE, (await server.sh(`cat ${SITE}`)).replace(/}$/, () => `${loginLocation(proxySecret)}}`));
  await server.sh(`chmod 644 /etc/nginx/fleet.htpasswd; chmod 600 ${SITE}; systemctl restart nginx`);
}

async function assertPeopleAreScoped(server: LabDevice, id: string): Promise<void> {
  const list = await type(server, asPerson("ana", "/devices"));
  assertMatch(list, new RegExp(`${id}[^]* 200$`));
  assert(!list.includes(FOREIGN), list);
  const logs = asPerson("ana", `/devices/${id}/logs?container=till/busy`);
  assertMatch(await type(server, logs), /stuck in a loop[^]* 200$/);
  for (const path of [`/devices/${FOREIGN}`, "/deployments/till"]) {
    assertMatch(await type(server, asPerson("ana", path)), / 404$/, path);
    await shows(server, asPerson("maria", path), / 200$/);
    assertMatch(await type(server, asPerson("eve", path)), / 403$/, path);
  }
  const asMaria = curl("-u ana:secret -H 'X-Forwarded-User: maria'", "/fleet/deployments/till");
  assertMatch(await type(server, asMaria), / 404$/);
}

/** Restores the newest backup onto a server that has lost its data and its keys. */
async function restore(server: LabDevice): Promise<void> {
  await type(
    server,
    `systemctl stop fleet-dashboard fleet-operator fleet-callout fleet-nats
    rm -r /etc/harmony-control /var/lib/harmony-control/nats-1/jetstream
    ~/release/install.sh --control-plane --restore /var/backups/harmony-control`,
  );
}

export const ACCESS: Scenario = {
  name: "access",
  title: "a program and a person reach only their region through nginx, and a restore revives no revoked token",
  tools: ["apt-ftparchive"],
  async run(lab) {
    await using stack = new AsyncDisposableStack();
    const { addDevice, server } = await installSite(lab, stack);
    const [till] = await Promise.all([addDevice("till-7", "192.0.2.11"), prepareServer(server)]);
    const guide = new GuideSteps(readPage("docs/guides/access.md").replaceAll(HOST, SERVER_NAME), {
      sharesNetwork: false,
    });
    /** Follows the guide's next block, which must have this command. */
    const followNext = (command: string) => {
      const step = guide.next("server");
      assertStringIncludes(step.commands, command);
      return follow(server, step);
    };

    const proxySecret = (await followNext("--help-desk")).split("\n").at(-1) ?? "";
    await followNext("requireAccessRules");
    await followNext("access add ana");
    await followNext("access add north-bot");
    await followNext("install -y nginx");
    const id = await deploy(server);
    await followNext("curl");
    await assertProgramRestarts(server, till, id);
    await addLogin(server, proxySecret);
    await assertPeopleAreScoped(server, id);

    await followNext("access rotate");
    for (const token of [OLD_TOKEN, NEW_TOKEN]) assertMatch(await type(server, asProgram(token)), / 200$/);
    await server.sh("systemctl start fleet-backup");
    const assertRefused = async (answer: RegExp) => {
      for (const token of [OLD_TOKEN, NEW_TOKEN]) assertMatch(await type(server, asProgram(token)), answer);
    };
    await followNext("access revoke");
    await assertRefused(/"E_RULE_REVOKED".* 401$/);

    await restore(server);
    // The dashboard learns of the restore hold only once the operator has reported it.
    await assertRefused(/"E_RULE_SUSPENDED".* 401$|^{"code".* 503$/);
    await shows(server, asProgram(NEW_TOKEN), /"E_RESTORING".* 503$/);
    await type(server, "fleetctl nats resume --yes");
    await shows(server, asProgram(NEW_TOKEN), / 401$/);
    await assertRefused(/"E_RULE_SUSPENDED".* 401$/);
    assertMatch(await type(server, asPerson("ana", "/devices")), /suspended[^]* 403$/);
    await shows(server, "fleetctl status || :", /suspended 3 access rules: ana, maria, north-bot/);
    await followNext("access confirm");
    await assertRefused(/"E_RULE_REVOKED".* 401$/);
    // The backup lists the device as online, so only an answer shows that it has reconnected.
    await shows(server, `fleetctl logs ${id} till/busy 2>&1 || :`, /stuck in a loop/);
    await assertPeopleAreScoped(server, id);

    assertStringIncludes(await followNext("history --by north-bot"), `device/${id}`);
    assertEquals(guide.left, []);
  },
};
