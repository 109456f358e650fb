import { assertEquals, assertThrows } from "@std/assert";
import { parseFileMode, parseMebibytes, parseNumericMode, parseSeconds, splitCommand } from "./units.ts";

Deno.test("durations, sizes and modes are read in every notation, and rounded up", () => {
  assertEquals(["1m30s", "1.5h", "500ms", "2000ms", "0"].map(parseSeconds), [90, 5_400, 1, 2, 0]);
  assertEquals(["1.5g", "256M", "64mb", "1GiB", "2048k", "1048577"].map(parseMebibytes), [1_536, 256, 64, 1_024, 2, 2]);
  assertEquals(["0440", "0o755", "644", "01777"].map(parseFileMode), ["0440", "0755", "0644", "1777"]);
  assertEquals(["0755", "493", "1023", "1777"].map(parseNumericMode), ["0755", "0755", "1777", "1777"]);
  assertThrows(() => parseSeconds("30"), SyntaxError, "with its unit");
  assertThrows(() => parseMebibytes("lots"), SyntaxError);
  assertThrows(() => parseFileMode("292"), SyntaxError);
});

Deno.test("shellWords() honours quotes, and refuses what only a shell could run", () => {
  assertEquals(splitCommand(String.raw` sh  -c 'a && b' --x="1 \"2\"" a\ b ""`), [
    "sh",
    "-c",
    "a && b",
    '--x=1 "2"',
    "a b",
    "",
  ]);
  assertEquals(splitCommand(String.raw`"a\nb" 'a\nb' $(id -u)`), ["a\nb", "a\\nb", "$(id -u)"]);
  assertThrows(() => splitCommand("migrate && serve"), SyntaxError, "no shell runs it");
  assertThrows(() => splitCommand("echo 'open"), SyntaxError, "unclosed quote");
});
