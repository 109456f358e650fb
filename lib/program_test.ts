import { assertEquals, assertThrows } from "@std/assert";
import { parseArgs } from "node:util";
import { FleetError } from "../contracts/core/errors.ts";
import { exitCodeOf, StopRequest, usageError } from "./program.ts";

for (
  const [error, code] of [
    [new FleetError("x", { code: "E_USAGE" }), 64],
    [new FleetError("x", { code: "E_CONFIG" }), 78],
    [new FleetError("x", { code: "E_CONFIG_READ", failureClass: "environment" }), 78],
    [new FleetError("x", { code: "E_BUS_UNREACHABLE", failureClass: "environment" }), 75],
    [new FleetError("x", { code: "E_FSYNC", retry: "fatal", failureClass: "environment" }), 75],
    [new FleetError("x", { code: "E_OTHER" }), 1],
    [new FleetError("x", { code: "E_OTHER", failureClass: "policy" }), 1],
    [new StopRequest("SIGINT"), 130],
    [new StopRequest("SIGTERM"), 143],
    [new StopRequest("SIGHUP"), 129],
    [new TypeError("x"), 70],
    ["text", 70],
  ] as const
) {
  const name = error instanceof FleetError ? `${error.code} of class ${error.failureClass}` : typeof error;
  Deno.test(`${name} ends a program with ${code}`, () => assertEquals(exitCodeOf(error), code));
}

Deno.test("usageError() says in one line what is wrong and where help is", () => {
  const parse = (...args: string[]) => {
    try {
      parseArgs({ args, options: { file: { type: "string" }, quiet: { type: "boolean" } } });
    } catch (error) {
      throw usageError("fleet-x", error);
    }
  };
  for (
    const [args, problem] of [
      [["--nope"], "Unknown option '--nope'"],
      [["word"], "Unexpected argument 'word'"],
      [["--file"], "Option '--file <value>' argument missing"],
      [["--file", "-x"], "Option '--file' argument is ambiguous"],
      [["--quiet=1"], "Option '--quiet' does not take an argument"],
    ] as const
  ) {
    const error = assertThrows(() => parse(...args), FleetError);
    assertEquals([error.code, error.message], ["E_USAGE", `${problem}; see fleet-x --help`]);
  }
  assertEquals(usageError("fleet-x", "a. b").message, "a. b; see fleet-x --help");
});
