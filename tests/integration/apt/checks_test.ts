import { assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { GuardStatusFile } from "../../../agent/lifecycle/guard_status.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { NEVER, test, type Workspace } from "./workspace.ts";

const PARTS = ["installer/constants", "installer/json", "apt/guard/runtime", "apt/guard/checks", "apt/guard/system"];
const AGENT_UNIT = "device/etc/systemd/system/fleet-agent.service";

/** Runs one of the guard's checks with a minute's time, and returns `passed` or the cause of its failure. */
async function check(space: Workspace, name: string): Promise<string> {
  const sources = PARTS.map((part) => `. "$0/deploy/${part}.sh"`).join("; ");
  const script = `${sources}; make_work_folder; cause='' check_end=60; ! ${name} || cause=passed; echo "$cause"`;
  const { code, out, err } = await space.run("sh", "-euc", script, REPOSITORY_ROOT);
  assertEquals([code, err], [0, ""]);
  return out.trim();
}

test("a ready agent has a fresh answer only while NATS accepts its login", async (space) => {
  assertEquals(await check(space, "has_fresh_answer"), "passed");
  space.powerOn({ natsLostS: 0 });
  assertEquals(await check(space, "is_agent_ready"), "passed");
  assertEquals(await check(space, "has_fresh_answer"), "the agent got no new answer from NATS: no route to host");
  assertEquals(space.takeCalls(), []);
});

test("the self-test gets the agent's user and a site's proxy, but not the agent's dependencies", async (space) => {
  space.write({
    [AGENT_UNIT]: Deno.readTextFileSync(`${REPOSITORY_ROOT}/deploy/systemd/fleet-agent.service`),
    [`${AGENT_UNIT}.d/site.conf`]: "[Unit]\nOnFailure=reboot.target\n[Service]\nEnvironment=HTTPS_PROXY=http://p$1\n",
  });
  await check(space, "has_fresh_answer");
  const unit = space.read("self-test.service");
  assertMatch(unit, /^User=fleet-agent$.*^EnvironmentFile=.*^Environment=HTTPS_PROXY=http:\/\/p\$1$/ms);
  assertMatch(unit, /^ExecStart=$.*^ExecStart=\S+ --test-login .*^TimeoutStartSec=60$/ms);
  assertNotMatch(unit, /^(?:OnFailure|Wants|WantedBy)=/m);
  assertEquals([...Deno.readDirSync(`${space.folder}/device/run/systemd/system`)], []);
});

test("the guard believes the agent's status, whatever its text says", async (space) => {
  const status = new GuardStatusFile(osFileSystem, `${space.folder}/device/proc/7/root`, silentLogger);
  const answers = async () => [await check(space, "has_reached_nats"), await check(space, "is_agent_ready")];
  space.write({ "device/proc/7/root/tmp/.keep": "" });
  await status.update({ isReady: false });
  assertEquals(await answers(), ["", ""]);
  await status.update({ hasReachedNats: true });
  assertEquals(await answers(), ["passed", ""]);
  await status.update({ isReady: true, containers: { kind: "failed", error: "crun:\nis_ready=no" } });
  assertEquals(await answers(), ["passed", "passed"]);
  assertEquals(await check(space, "started=-600 run_container_check"), "no container could start: crun: is_ready=no");
});

test("without a status, the guard tells from the agent's text whether it has reached NATS", async (space) => {
  const texts = { "[podman] connecting to Podman": "", "[network] no route": "", "[podman] Cannot reach it": "passed" };
  for (const [agentStatus, expected] of Object.entries(texts)) {
    space.powerOn({ agentReadyS: NEVER, agentStatus });
    assertEquals(await check(space, "has_reached_nats"), expected, agentStatus);
  }
});
