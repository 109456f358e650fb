import { assertEquals } from "@std/assert";
import { sha256Hex } from "../contracts/core/digest.ts";
import { findProgram } from "../testing/find_program.ts";
import { compareDebianVersions } from "./debian_version.ts";

const ASCENDING =
  `1.0~~ 1.0~rc1 1.0 1.0-1~deb12u1 1.0-1 1.0-1ubuntu2 1.0-1+b1 1.0-9 1.0-10 1.0A 1.0a 1.0+dfsg 1.0-1-1 1.0.0
  1.9 1.10 9007199254740992 9007199254740993 1:0.1 9:1 10:0`.split(/\s+/);
const PIECES = "0 00 1 01 9 10 . . + ~ ~ a Z -0 -1 -~".split(" ");

/** A short version that depends only on the seed. Few pieces make many pairs equal, or nearly so. */
function seededVersion(seed: number): string {
  const [epoch = 0, length = 0, ...picks] = Array.from(sha256Hex(`${seed}`), (digit) => parseInt(digit, 16));
  return `${["0:", "1:"][epoch] ?? ""}1${picks.slice(0, length % 6).map((pick) => PIECES[pick]).join("")}`;
}

Deno.test("versions sort by epoch, upstream version and revision, with a tilde before everything", () => {
  assertEquals(ASCENDING.toReversed().sort(compareDebianVersions), ASCENDING);
  assertEquals(compareDebianVersions("1.01", "0:1.1-0"), 0);
});

const ignore = findProgram("dpkg") === null;
Deno.test(
  `dpkg agrees with the order of 500 seeded versions${ignore ? " (skipped: needs dpkg)" : ""}`,
  { ignore },
  async () => {
    const seeded = Array.from({ length: 500 }, (_, seed) => seededVersion(seed));
    const sorted = [...new Set([...ASCENDING, ...seeded])].sort(compareDebianVersions);
    const claims = sorted.slice(1).map((version, index) => {
      const previous = sorted[index] ?? "";
      return `${previous} ${compareDebianVersions(previous, version) === 0 ? "eq" : "lt"} ${version}`;
    });
    const script = 'for claim; do dpkg --compare-versions $claim 2>&1 || echo "$claim"; done';
    const { stdout, success } = await new Deno.Command("sh", { args: ["-c", script, "sh", ...claims] }).output();
    assertEquals([success, new TextDecoder().decode(stdout)], [true, ""]);
  },
);
