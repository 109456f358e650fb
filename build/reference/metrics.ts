/**
 * The tables of `docs/reference/metrics.md`.
 *
 * @module
 */
import {
  CALLOUT_COUNTERS,
  CALLOUT_GAUGES,
  FLEET_GAUGES,
  HISTOGRAMS,
  type Metric,
  OPERATOR_GAUGES,
} from "../../operator/metrics/catalog.ts";
import { code, prose, table } from "./markdown.ts";

function metricTable(head: string, metrics: Readonly<Record<string, Metric>>): string {
  const rows = Object.entries(metrics).map(([name, { labels, help }]) => {
    const series = labels.length === 0 ? name : `${name}{${labels.join()}}`;
    return [code(series), prose(help)];
  });
  return table([head, "Meaning"], rows);
}

export function metricBlocks(): Record<string, string> {
  return {
    "fleet gauges": metricTable("Gauge", FLEET_GAUGES),
    "operator gauges": metricTable("Gauge", OPERATOR_GAUGES),
    "histograms": metricTable("Histogram", HISTOGRAMS),
    "callout metrics": metricTable("Metric", { ...CALLOUT_GAUGES, ...CALLOUT_COUNTERS }),
  };
}
