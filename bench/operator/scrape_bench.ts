/**
 * How long an operator of the largest fleet takes to answer a scrape.
 *
 * @module
 */
import { measureOperator } from "./support/measure_operator.ts";

await measureOperator(new URL("./support/scrape_run.ts", import.meta.url), [
  { figure: "scrape-100k", unit: "ms", maxOurs: 50 },
  { figure: "scrape-100k-all-silent", unit: "ms", maxOurs: 50 },
]);
