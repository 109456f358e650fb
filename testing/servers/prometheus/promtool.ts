/**
 * Turns scrapes into the input series of a promtool test.
 *
 * @module
 */
import { assert } from "@std/assert";
import { fileURLToPath } from "node:url";
import { parse } from "yaml";
import { tryProgram } from "../../run_program.ts";

export const DEPLOY = fileURLToPath(new URL("../../../deploy/prometheus/", import.meta.url));

export interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: { readonly severity: "page" | "ticket" };
  readonly annotations: Readonly<Record<string, string>>;
}

/** By name without the prefix, which is also the code of the finding in `fleetctl status`. */
export const RULES: ReadonlyMap<string, Rule> = new Map(
  parse(Deno.readTextFileSync(`${DEPLOY}rules.yaml`)).groups[0].rules.map((
    rule: Rule,
  ) => [rule.alert.replace("HarmonyFleet", ""), rule]),
);

/** Runs promtool or amtool, which must succeed. */
export async function runTool(program: string, args: string[], input = ""): Promise<string> {
  const { code, out, err } = await tryProgram(program, args, { stdin: input });
  assert(code === 0, out + err);
  return out + err;
}

/** A scrape's values by series, without the prefix. */
export function samplesOf(scrape: string): Map<string, number> {
  return new Map(
    scrape.matchAll(/^harmony_fleet_(\S+) (\S+)$/gm).map(([, series = "", value]) => [series, Number(value)]),
  );
}

/**
 * Asserts which alerts fire after the last scrape. Two operators report everything, and no alert may name either.
 *
 * @param scrapes One for each minute from `startMs`; "" for one that failed
 */
export async function assertFiring(
  promtool: string,
  startMs: number,
  scrapes: readonly string[],
  alerts: readonly string[],
): Promise<void> {
  const minutes = scrapes.map(samplesOf);
  const names = new Set(minutes.flatMap((samples) => [...samples.keys()]));
  const input = [...names].filter((name) => !name.includes("_seconds_")).flatMap((name) => {
    // promtool's clock starts at the epoch.
    const originS = name.includes("_timestamp_") ? startMs / 1_000 : 0;
    const values = minutes.map((samples) => samples.has(name) ? Number(samples.get(name)) - originS : "stale").join(
      " ",
    );
    const [metric, labels = ""] = name.split(/[{}]/);
    return ["a", "b"].map((instance) => ({
      series: `harmony_fleet_${metric}{job="fleet",instance="${instance}",${labels}}`,
      values,
    }));
  });
  const check = {
    expr: 'group by (alertname, instance) (ALERTS{alertstate="firing"})',
    eval_time: `${scrapes.length - 1}m`,
    exp_samples: alerts.map((alert) => ({ labels: `{alertname="HarmonyFleet${alert}"}`, value: 1 })),
  };
  const tests = [{ interval: "1m", input_series: input, promql_expr_test: [check] }];
  const path = await Deno.makeTempFile({ suffix: ".yaml" });
  try {
    await Deno.writeTextFile(path, JSON.stringify({ rule_files: [`${DEPLOY}rules.yaml`], tests }));
    await runTool(promtool, ["test", "rules", path]);
  } finally {
    await Deno.remove(path);
  }
}
