/**
 * The rollout fields and troubleshooting advice shown to users. Agent releases and deployments share this wording.
 *
 * @module
 */
import type { HoldReason, RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Advice, Field } from "../display/blocks.ts";
import {
  commandStep,
  describeAction,
  devicesAction,
  logsAction,
  rolloutAction,
  type RolloutVerb,
  type Step,
} from "../display/suggestions.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { hasSucceeded } from "./conditions.ts";
import type { RolloutSettings } from "./change.ts";
import { holdRule } from "./holds.ts";
import { waveText } from "./places.ts";

/** A kind of resource that has rollouts. It is also the name of the `fleetctl` command for that kind. */
export type StagedNoun = "release" | "deployment";

/** A rollout's result, for pipelines. A `blocked` rollout will not reach every target unless somebody acts. */
export type Progress = "done" | "blocked" | "unfinished";

export function rolloutFields(
  { maxInFlight, soakSeconds }: RolloutSettings,
  rollout: RolloutStatus | undefined,
  defaultSoak: string,
): Field[] {
  const { rule, canaries, canariesPassed, waves = [] } = rollout ?? {};
  const soak = `soak: ${soakSeconds === undefined ? defaultSoak : `${soakSeconds} s`}`;
  // Hide waves that no device has started, because some waves never start:
  // - After an undo, devices that have run the old version successfully need no wave.
  // - Devices leave the wave for "unknown architecture" when they report their architecture.
  const begun = waves.filter(({ started }) => started !== 0);
  const texts = {
    Undecided: "not chosen yet",
    CanariesFirst: `${canariesPassed} of ${canaries} passed (${soak})`,
    // `AllAtOnce` means that the rollout uses no canaries, but the status does not record why. Devices with the canary
    // label might exist and have been skipped. So these texts must not claim that no device has the label.
    AllAtOnce: begun.length === 0
      ? "skipped: they have run this successfully before, or there are none to use"
      : `none, so the first wave acts as the canaries (${soak})`,
    Unguarded: "none, and no brake: an earlier operator began this rollout",
  };
  return [
    ["Phase", rollout?.phase],
    ["Canaries", rule && texts[rule]],
    ...begun.map((wave): Field => ["Progress", waveText(wave)]),
    ["Max in flight", maxInFlight?.toString()],
  ];
}

/** Whether a rollout sends its change to no more devices, because a user has paused it or it has stopped itself. */
export function isStopped({ spec, status }: Pick<StagedResource, "spec" | "status">): boolean {
  return spec.paused === true || status?.rollout?.hold !== undefined;
}

export function holdAdvice(
  noun: StagedNoun,
  name: string,
  rollout: RolloutStatus | undefined,
  canUndo: boolean,
  isAnyWaiting: boolean,
): Advice[] {
  const hold = rollout?.hold;
  if (hold === undefined) return [];
  const action = (verb: RolloutVerb) => rolloutAction(noun, verb, name);
  const look = commandStep("find the cause", describeAction("device", hold.device));
  const errors = commandStep("see the errors", devicesAction(noun, name));
  const orUndo = (words: string) => canUndo ? commandStep(`${words}, or go back`, action("undo")) : words;
  const undo = orUndo("apply a fix");
  const retry = commandStep("if the cause was elsewhere, fix that and try again", action("retry"));
  const byItself = `and the ${noun} continues by itself`;
  const steps: Readonly<Record<string, Step[]>> = {
    CanaryFailed: [look, undo, retry],
    CanaryRestarted: [
      noun === "release" ? commandStep("see why the agent ended", logsAction(hold.device, { host: "agent" })) : look,
      undo,
      retry,
    ],
    CanaryIncapable: [look, `fix it, ${byItself}`],
    CanaryWithdrawn: [
      `restore the device's groups and labels or end its hold, ${byItself}`,
      commandStep("if it is gone for good, choose the canaries again", action("retry")),
    ],
    CanaryDeferred: [look, `fix it, ${byItself}`],
    CanarySilent: [look, orUndo("check its power and network; if they are fine, apply a fix")],
    NoCanaryOnline: [
      commandStep(
        "bring a canary online, end its hold, or label another device",
        shell`fleetctl get devices -l canary=true`,
      ),
    ],
    DevicesSilent: [
      look,
      `if they were switched off or lost their network, the ${noun} continues once they are back and stay online`,
      undo,
    ],
    DevicesRestarting: [look, undo],
    BrakeApplied: [errors, undo],
    WaveFailed: [errors, undo, retry],
    WaveStuck: [look, `bring the wave's devices back online, or fix what delays them, ${byItself}`, undo],
  } satisfies Record<HoldReason, Step[]>;
  // Suggest `proceed`, which overrides a stopped rollout, only where it helps: either devices are still waiting for the
  // change, or the stop keeps the rollout from being marked successful.
  const accept = commandStep(`or accept the risk and ${isAnyWaiting ? "continue" : "end the hold"}`, action("proceed"));
  const proceed = isAnyWaiting || holdRule(hold)?.outlastsTargets ? [accept] : [];
  if (hasSucceeded(rollout)) {
    const problem = `The ${noun} has succeeded, but is held for devices that join: ${hold.message}`;
    return [{ code: hold.reason, problem, steps: [look, `repair those devices, ${byItself}`, retry, ...proceed] }];
  }
  const problem = `The ${noun} is held: ${hold.message}`;
  return [{ code: hold.reason, problem, steps: [...steps[hold.reason] ?? [look, undo], ...proceed] }];
}

export function pausedAdvice(noun: StagedNoun, name: string): Advice {
  const attempts = noun === "release" ? "upgrades" : "changes";
  const problem = `The ${noun} is paused: running ${attempts} finish, but no new ones start`;
  return { code: "Paused", problem, steps: [commandStep("resume it", rolloutAction(noun, "resume", name))] };
}

type Revised = { readonly revision?: number };

export function revisionWarnings(noun: StagedNoun, { revision = 1 }: Revised, stored: Revised | undefined): string[] {
  if (revision >= (stored?.revision ?? 1)) return [];
  return [
    `spec.revision goes back from ${stored?.revision} to ${revision}, so devices that failed at that revision will ` +
    `not retry; omit the field to keep the value set by 'fleetctl ${noun} retry'`,
  ];
}
