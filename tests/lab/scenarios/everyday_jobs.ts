/**
 * What a person on call does about a frozen till, with `fleetctl` or a browser alone. The control plane and the device are installed as
 * the manual says, and keep their default settings.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertNotEquals, assertStringIncludes } from "@std/assert";
import { fileURLToPath } from "node:url";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { LabDevice } from "../lab_device.ts";
import { DOWNLOADS } from "../lab_downloads.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { askPodman } from "../lab_podman.ts";
import { installSite } from "../lab_site.ts";
import { shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const HOST_NAME = "till-7";
/** Not the server's, so that the window must follow the device's own clock. It has no daylight saving time. */
const TIME_ZONE = "Asia/Tokyo";
const MINUTE_MS = 60_000;
/** Leaves at least two minutes for the download, because a window opens at a full minute. */
const OPENS_IN_MS = 3 * MINUTE_MS;
const WINDOW_MS = 10 * MINUTE_MS;

interface Site {
  readonly server: LabDevice;
  readonly till: LabDevice;
}

async function install(lab: LabFleet, stack: AsyncDisposableStack): Promise<Site> {
  const { addDevice, server } = await installSite(lab, stack);
  const till = await addDevice(HOST_NAME, "192.0.2.11", TIME_ZONE);
  return { server, till };
}

/** @returns the device's id */
async function find({ server }: Site): Promise<string> {
  const search = `fleetctl get devices --search ${HOST_NAME} -o name`;
  await shows(server, search, /^device\/edge-\w+$/);
  const id = (await type(server, search)).replace("device/", "");
  await shows(server, `fleetctl describe device ${id}`, /192\.0\.2\.11/);
  assertMatch(await type(server, `fleetctl describe device ${id}`), /with token \w+/);
  return id;
}

async function apply({ server }: Site, image: string, more: object = {}, program: object = {}): Promise<void> {
  const app = {
    name: "app",
    image: `${DOWNLOADS.name}/${image}`,
    command: ["/bin/sleep", "3600"],
    stopTimeoutSeconds: 2,
    ...program,
  };
  const spec = {
    allowedGroups: ["edge"],
    targetSelector: {},
    soakSeconds: 0,
    podmanV0: { containers: [app] },
    ...more,
  };
  const manifest = { apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name: "web" }, spec };
  await server.write("/root/web.json", JSON.stringify(manifest));
  await type(server, "fleetctl apply -f web.json");
}

/** What Podman says about the container, to check what `fleetctl` has claimed. */
async function container({ till }: Site): Promise<{ image: string; startedAtMs: number }> {
  const { ImageName, State } = JSON.parse(await askPodman(till, "GET /libpod/containers/web.app/json"));
  return { image: ImageName, startedAtMs: Date.parse(State.StartedAt) };
}

async function runs({ server }: Site, id: string, image: string): Promise<void> {
  const row = new RegExp(`web/app +${DOWNLOADS.name}/${image} +sha256:\\w+ +running +\\S+ +0$`, "m");
  await shows(server, `fleetctl get devices ${id} --containers`, row);
}

async function restartFrozen(site: Site, id: string): Promise<void> {
  const before = await container(site);
  await askPodman(site.till, "POST /libpod/containers/web.app/kill?signal=SIGSTOP");
  assertEquals(await type(site.server, `fleetctl restart ${id} web/app`), `web/app restarted on ${id}`);
  assert((await container(site)).startedAtMs > before.startedAtMs, "the container has not started again");
  await runs(site, id, "app:1");
  assertStringIncludes(await type(site.server, "fleetctl deployment history web"), "Restarted");
}

async function reboot({ server, till }: Site, id: string): Promise<void> {
  const bootId = () => till.sh("cat /proc/sys/kernel/random/boot_id");
  const before = await bootId();
  const [, run] = /^taskrun\/(\S+) created/.exec(await type(server, `fleetctl device reboot ${id}`)) ?? [];
  await waitUntil("the device to go down", () => !till.isOn, 2 * MINUTE_MS);
  await till.boot();
  await type(server, `fleetctl wait task/${run} --for condition=Complete --timeout 2m`);
  assertNotEquals(await bootId(), before);
  assertMatch(await type(server, `fleetctl get devices ${id}`), /edge +never/);
}

async function changeInWindow(site: Site, id: string): Promise<void> {
  const opensAtMs = Math.floor((Date.now() + OPENS_IN_MS) / MINUTE_MS) * MINUTE_MS;
  const { format } = new Intl.DateTimeFormat("en-GB", { timeZone: TIME_ZONE, timeStyle: "short" });
  await apply(site, "next:1", { window: { start: format(opensAtMs), end: format(opensAtMs + WINDOW_MS) } });
  await shows(site.server, "fleetctl describe deployment web", /Downloaded: +1 of 1 /);
  assertStringIncludes(await askPodman(site.till, "GET /libpod/images/json"), "next:1");
  assertStringIncludes((await container(site)).image, "app:1");

  await type(site.server, "fleetctl wait deployment/web --for condition=Ready --timeout 6m");
  await runs(site, id, "next:1");
  assert((await container(site)).startedAtMs >= opensAtMs, "the container changed before its window");
}

/** Only a running program brings back the file that its health check removes. */
const TILL_PROGRAM = {
  command: ["/bin/sh", "-c", "echo '<b>till</b> opened'; while :; do : >/alive; sleep 1; done"],
  healthCheck: { command: ["/bin/busybox", "rm", "/alive"], intervalSeconds: 3, retries: 3 },
};
const ON_CALL = fileURLToPath(new URL("../fixtures/on_call.ts", import.meta.url));

async function restartInBrowser(site: Site): Promise<void> {
  const { server, till } = site;
  await type(server, "systemd-run --unit own-dashboard --setenv FLEETCTL_CONFIG --setenv USER=ada fleetctl dashboard");
  const address = "journalctl --unit own-dashboard --output cat | grep ^http || true";
  await shows(server, address, /key=/);
  const before = await container(site);
  await askPodman(till, "POST /libpod/containers/web.app/kill?signal=SIGSTOP");
  // The dashboard listens on the server's loopback, so the browser runs in the server's network.
  const [program = "", ...args] = [...server.inNetwork, Deno.execPath(), "run", "--allow-all", "--no-check", ON_CALL];
  const { stderr, success } = await new Deno.Command(program, { args: [...args, await type(server, address)] })
    .output();
  assert(success, new TextDecoder().decode(stderr));
  assert((await container(site)).startedAtMs > before.startedAtMs, "the container has not started again");
}

/** Installs a site for a story, and adds the journals to its failure. */
async function onSite(lab: LabFleet, story: (site: Site, id: string) => Promise<void>): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const site = await install(lab, stack);
  try {
    await story(site, await find(site));
  } catch (cause) {
    const journal = ["journalctl", "--no-pager", "--unit=fleet-*", "--lines=40"];
    const machines = [site.server, site.till].filter(({ isOn }) => isOn);
    const logs = await Promise.all(machines.map((one) => one.exec(journal)));
    throw new Error(`On the server and the device:\n${logs.map(({ stdout }) => stdout).join("\n")}`, { cause });
  }
}

export const BROWSER_ALONE: Scenario = {
  name: "browser-alone",
  title: "a browser finds a frozen container, reads its log and restarts it",
  tools: ["chromium"],
  run: (lab) =>
    onSite(lab, async (site) => {
      await apply(site, "app:1", {}, TILL_PROGRAM);
      await type(site.server, "fleetctl wait deployment/web --for condition=Ready --timeout 3m");
      await restartInBrowser(site);
    }),
};

export const EVERYDAY_JOBS: Scenario = {
  name: "everyday-jobs",
  title: "fleetctl finds a device, restarts its container, reads its logs, reboots it, and changes it in its window",
  run: (lab) =>
    onSite(lab, async (site, id) => {
      const { server } = site;
      await apply(site, "app:1");
      await runs(site, id, "app:1");
      await restartFrozen(site, id);
      assertStringIncludes(await type(server, `fleetctl logs ${id} --host updater`), "updater ready");
      await reboot(site, id);
      assertStringIncludes(await type(server, `fleetctl logs ${id} --host updater --previous`), "updater ready");
      await runs(site, id, "app:1");
      await changeInWindow(site, id);
      await type(server, "fleetctl status");
    }),
};
