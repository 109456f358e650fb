import { assertEquals } from "@std/assert";
import { brakeMark, hasNewResults } from "./brake.ts";

const BRAKED = brakeMark({ ended: 20, failed: 5 }, 1_000);

for (
  const [condition, isNew, ended, failed, latestMs] of [
    ["another attempt has ended", true, 21, 5, 2_000],
    ["failed devices have recovered", true, 20, 0, 2_000],
    ["the operator lags, and has not seen the devices fail", false, 20, 0, 500],
    ["the reports were lost, and only some are back", false, 4, 0, 2_000],
    ["the failed devices were retired", false, 15, 0, 2_000],
  ] as const
) {
  Deno.test(`the brake is ${isNew ? "" : "not "}judged again if ${condition}`, () => {
    assertEquals(hasNewResults(BRAKED, { ended, failed }, latestMs), isNew);
  });
}
