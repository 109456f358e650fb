/**
 * A release whose defect shows only after the updater has committed it.
 *
 * @module
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { GROUP, withOperator } from "../lab_operator.ts";
import type { Scenario } from "../scenario.ts";

/** Set it to 600 for the ten minutes of a slow leak. The soak and the timeout follow. */
const LIFETIME_S = Number(Deno.env.get("HARMONY_LAB_CRASH_AFTER_S") ?? 20);

const lateCrash: Scenario = {
  name: "late-crash-stops-at-canary",
  title: "an agent that dies long after READY holds its release at the canary; a fixed version reaches everyone",
  run: (lab) =>
    withOperator(lab, async (fleetctl) => {
      const apply = async (kind: string, name: string, spec: object) => {
        const document = { apiVersion: API_VERSION, kind, metadata: { name }, spec };
        await Deno.writeTextFile(`${lab.fleet.directory}/${name}.json`, JSON.stringify(document));
        await fleetctl("apply", "-f", `${name}.json`);
      };
      const rollOut = async (version: string, soakSeconds: number, prelude = "") => {
        const { url, sha256, sizeBytes: maxBytes } = await lab.publish({ version, prelude });
        const artifacts = [{ arch: lab.arch, form: "script", url, sha256, maxBytes }];
        await apply("AgentRelease", "agent", {
          version,
          artifacts,
          soakSeconds,
          allowedGroups: [GROUP],
          targetSelector: {},
        });
        await fleetctl("wait", "release/agent", "--for", "condition=Ready", "--timeout", `${soakSeconds + 120}s`);
      };
      await using stack = new AsyncDisposableStack();
      const others = ["other-1", "other-2"].map((id) =>
        new ScriptedDevice(lab.fleet.bus, id, { arch: lab.arch, heartbeatMs: 1_000 })
      );
      for (const other of others) {
        await apply("Device", other.id, { groups: [GROUP] });
        const stopping = new AbortController();
        stack.adopt(other.run(stopping.signal), (running) => (stopping.abort(), running));
      }

      const dies = `Deno.unrefTimer(setTimeout(() => Deno.exit(1), ${LIFETIME_S * 1_000}));`;
      const held = String(await assertRejects(() => rollOut("1.1.0", Math.ceil(1.5 * LIFETIME_S), dies)));
      assertStringIncludes(held, `exited with ${EXIT.blocked}`);
      assertStringIncludes(held, `CanaryRestarted: The release is held: canary ${DEVICE_ID} restarted`);
      assertEquals([await lab.selected(), others.flatMap(({ seen }) => seen)], ["1.1.0", []]);

      await rollOut("1.1.1", 3);
      assertEquals(others.map(({ executed }) => executed.map(({ targetVersion }) => targetVersion)), [["1.1.1"], [
        "1.1.1",
      ]]);
    }),
};

/** Every scenario of canaries. */
export const CANARIES: readonly Scenario[] = [lateCrash];
