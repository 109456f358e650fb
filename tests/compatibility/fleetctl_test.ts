/** Scripts that drive `fleetctl` of the earlier release go on working: command lines, exit codes, and JSON. */
import { assert, assertEquals, assertObjectMatch } from "@std/assert";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { parseLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { succeeds } from "../../testing/fleetctl/run_command.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { nameOf } from "../../testing/builds/earlier_release.ts";
import { importTestSupport } from "./earlier_test_support.ts";
import { FIRST_RELEASE, testWithRelease } from "./kept_releases.ts";
import { operatorLogin } from "./mixed_fleet.ts";
import { PREVIOUS_RECORDING, STORED_RELEASES, StoredRelease } from "./stored_release.ts";

/** One line for every option of the earlier release, as people wrote them. */
const LINES = `
--server nats://a,nats://b --user me --password-file p --ca-file ca.pem --timeout 5 get devices
--server tls://a --token-file t get releases
--creds-file c --config fleetctl.json get tasks
apply --file a.yaml --file - --dry-run --yes --output json
get devices device-1 device-2 --selector site=lab --selector canary=true --output name
watch releases --selector a=b --output json
describe device/device-1 --output yaml
delete deployment web --ignore-not-found
release pause agent
release resume agent
release retry agent agent-2
release devices agent --phase rolled-back --selector a=b --output name
deployment devices web --phase failed --selector a=b --output json
task run night --group edge --group core --selector a=b --deadline 6h --dry-run --yes --output json
task get night --selector a=b --output yaml
task watch --selector a=b --output json
task devices night --phase failed --reason DiskFull --selector a=b --output name
task history night --output json
artifact push fleet-agent oci://registry.example/fleet/agent:1.4.0 --agent-version 1.4.0 --arch x86_64 --force --registry-auth-file a.json --registry-ca-file ca.pem --output json
artifact push fleet-agent oci://registry.example/fleet/agent:1.4.0 --agent-version 1.4.0 --registry-user ci --registry-password-file p
artifact inspect oci://registry.example/fleet/agent:1.4.0 --registry-ca-file ca.pem --output json
--kubeconfig k --context c --namespace fleet get devices
completion bash
dashboard --port 8080
delete deployment web --dry-run --yes
demo --auth --keep --plain
device confirm device-1
device enroll device-1 --dir d --out o --with-password
device enroll device-1 --new-key --zitadel-token-file t
device hold device-1 --reason repair --until 4h
device unhold device-1
device reinstate device-1 --dry-run --yes
device replace device-1 device-2 --dry-run --yes
device retire device-1 --reason sold --dry-run --yes
explain release.spec --recursive
export
get devices --no-headers --show-labels --watch
import --file - --prune --dry-run
label devices --all a=b --overwrite --dry-run --yes
label devices --selector a=b --list
nats backup folder
nats check --dir d
nats init --dir d --target-dir /t --data-dir /d --host a --listen 0.0.0.0 --port 4222 --route-port 6222 --fleet-size 10 --admin me --dry-run
nats init --tls-ca a --tls-cert c --tls-key k --zitadel-url https://id.example --zitadel-project 1
nats restore folder --replace --with-intents
nats resume
release history agent --output json
release pause agent --dry-run --yes
release proceed agent --dry-run --yes
release resume agent --dry-run --yes
release retry agent --dry-run --yes
release status agent --output json
schedule history nightly --output json
schedule resume nightly
schedule run-now nightly --dry-run --yes --output json
schedule suspend nightly
status --quiet
status --output json
version --client --output json
wait devices --all --for condition=Ready
wait devices --selector a=b --for delete
deployment from-compose compose.yaml --name web --group edge --env A=b --env-file .env --profile debug --secret A=a --waive build
deployment history web --output json
deployment pause web --dry-run --yes
deployment proceed web --dry-run --yes
deployment resume web --dry-run --yes
deployment retry web --dry-run --yes
deployment status web --output json
deployment undo web --to 2 --dry-run --yes
device approve --all --group edge --label a=b
device approve edge-1 --as pump-7
device approve --output json
device enroll device-1 --readmit password
device meter --all
device meter --selector a=b
device revoke device-1 --dir d --reason stolen --force --dry-run --yes --output json
device unmeter --all
device unmeter --selector a=b
device unrevoke device-1
export --force
get devices --unpatched-for 30d
import --file - --keep --yes
logs device-1 web/app --follow --since 1h --tail 10 --timestamps
logs device-1 web/app --previous
nats init --allow-lockout --join-tokens --viewer you --websocket-port 443 --websocket-url wss://a.example
nats init --no-viewers --oidc-issuer https://id.example --oidc-audience fleet --oidc-claim role=device --oidc-device-claim sub --oidc-scope fleet
nats move --to tls://a.example:4222 --trust ca.pem
nats move --withdraw --force
nats move --cancel
nats resume --dry-run --yes
release create agent --from dist --to oci://registry.example/fleet/agent --group edge --selector a=b --soak 5m --force --dry-run --yes --registry-auth-file a.json --registry-ca-file ca.pem
release create agent --from dist --to oci://registry.example/fleet/agent --group edge --print --registry-user ci --registry-password-file p
release undo agent --to 2 --dry-run --yes
secret delete db --group edge --dry-run --yes
secret delete --registry registry.example --device device-1
secret list --output json
secret set db --group edge --from-file f --exact --dry-run --yes
secret set --registry registry.example --username robot --device device-1
secret set db --group edge --wait
secret undo db --group edge --dry-run --yes
secret undo --registry registry.example --device device-1
secret undo db --group edge --wait
token confirm --all
token create --group edge --label a=b --prefix pump --uses 5 --expires 7d --require-approval --device-server tls://a.example --dir d --out join.json
token list --output json
token revoke 3fa85f64
demo --skip-story
deployment skip-window web --dry-run --yes
device reboot device-1 --dry-run --yes
device reboot device-1 --group edge
device replace device-1 device-2 --keep-name --dir d
get devices --agent-version 1.4.0 --containers --group edge --image app --search till
logs device-1 --host agent
nats init --yes
nats move --withdraw --dry-run --yes
nats restore folder --dry-run --yes
restart device-1 web/app
task run night --group edge --reboot
token extend 3fa85f64 --expires 7d --uses 5
token revoke 3fa85f64 --dry-run --yes
deployment list --no-headers --output wide --selector a=b --show-labels --watch
device list --no-headers --output wide --selector a=b --show-labels --watch
release list --no-headers --output wide --selector a=b --show-labels --watch
schedule list --no-headers --output wide --selector a=b --show-labels --watch
task list --no-headers --output wide --selector a=b --show-labels --watch
device list --agent-version 1.4.0 --containers --group edge --image app --search till --unpatched-for 30d
logs device-1 web/app --until 1h
restart device-1 web/app --recreate
device list --package openssl
get devices --package openssl
nats backup backups --dir control-plane --keep 7
nats heartbeats disk
exec --stdin --tty device-1 web/app -- sh
port-forward device-1 8080:80
image push-deltas registry.example/app:2 --from 1 --output json --registry-ca-file f --registry-auth-file f
image push-deltas registry.example/app:2 --from 1 --registry-user robot --registry-password-file f
nats init --help-desk
nats init --no-help-desk
exec --user app device-1 web/app -- id
image push-deltas registry.example/app:2 --from 1 --allow-missing-from
apply --file a.yaml --wait
volume export device-1 web --volume data --output web.tar --dry-run --yes
volume import device-1 --file web.tar --dry-run --yes
volume import device-1 --undo
`.trim().split("\n");

Deno.test("every command and option of the earlier fleetctl is accepted", async () => {
  for (const line of LINES) {
    // An interruption is the regular end of `port-forward`, so that command returns like one that only prints.
    const returns = /^(?:completion|version --client|port-forward) /.test(line);
    assertEquals((await parseLine(line)).kind, returns ? "text" : "run", line);
  }
  for (const fact of await PREVIOUS_RECORDING.lines("fleetctl.txt")) {
    const [, command = "", option = ""] = /^([^-]*?) ?(--.*)?$/.exec(fact) ?? [];
    const isText = option === "--help" || option === "--version" ||
      ["artifact", "deployment", "device", "image", "nats", "release", "schedule", "secret", "task", "token", "volume"]
        .includes(
          fact,
        );
    if (isText) assertEquals((await parseLine(`${command} ${option || "--help"}`)).kind, "text", fact);
    else {assert(
        LINES.some((line) => line.startsWith(command) && `${line} `.includes(`${option} `)),
        `no line for ${fact}`,
      );}
  }
});

/** Lines with the code that each ended with. */
const EXIT_CODES: readonly (readonly [line: string, code: number])[] = [
  ["delete device none --ignore-not-found", 0],
  ["get nonsense", 2],
  ["get device none", 3],
  ["task run first --group patched --yes", 4],
  ["--server nats://127.0.0.1:1 --timeout 1 get devices", 5],
  ["--user stranger get devices", 6],
  ["apply -f /dev/null", 7],
  ["artifact inspect oci://REGISTRY/fleet/agent:1 --registry-ca-file CA", 8],
];

/** What a script reads, of every kind of resource; first the device, before its heartbeat is too old for it. */
const READINGS = [
  ...["device device-1", "release agent", "deployment web", "task first"].map((name) => `describe ${name}`),
  ...["devices", "releases", "deployments", "tasks"].map((kind) => `get ${kind}`),
  ...["release devices agent", "deployment devices web", "task devices first", "task history"],
];

/** What the first release did not have. */
const LATER_READINGS = ["get schedules", "schedule history yearly", "release history agent"];

/** Ages go by, and advice is for people, in words that change. */
function read(json: string) {
  return JSON.parse(json, (key, value) => key === "ageMs" || key === "advice" ? typeof value : value);
}

Deno.test("fleetctl exits with the exit codes of the earlier release", async () => {
  await using fleet = await Fleet.start({ deviceIds: [] });
  await new StoredRelease(nameOf(FIRST_RELEASE)).putInto(fleet.bus);
  const fleetctl = await FleetctlProgram.create({ ...operatorLogin(fleet), program: await keptScript("fleetctl") });
  // It has no manifests, and a device could fetch nothing from it.
  const registry = new URL(fleet.host.answer("/", { kind: "file", bytes: new Uint8Array() })).host;
  await Promise.all(EXIT_CODES.map(async ([line, expected]) => {
    const args = line.replace("REGISTRY", registry).replace("CA", fleet.artifactCaFile).split(" ");
    const { code, err } = await fleetctl.run(args);
    assertEquals(code, expected, `${line}: ${err}`);
  }));
});

testWithRelease("fleetctl's machine-readable output keeps everything that it printed", async (release) => {
  const earlier: { readonly succeeds: typeof succeeds } = await importTestSupport(release, "run_command.ts");
  for (const stored of STORED_RELEASES) {
    await using fleet = await Fleet.start({ deviceIds: [] });
    await stored.putInto(fleet.bus);
    const program = release.programs.fleetctl.path;
    const { configFile } = await FleetctlProgram.create({ ...operatorLogin(fleet), program });
    for (const line of [...READINGS, ...stored.name === nameOf(FIRST_RELEASE) ? [] : LATER_READINGS]) {
      const whole = `--config ${configFile} ${line} --output json`;
      // The NATS package has one transport for the whole process, so two versions must not connect at the same time.
      const [now, before] = [await succeeds(whole), await earlier.succeeds(whole)];
      assertObjectMatch(read(now), read(before), `${stored.name}: ${line}`);
    }
  }
});
