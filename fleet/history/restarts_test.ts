import { assertStringIncludes } from "@std/assert";
import type { RestartRecord } from "../../contracts/history/restart.ts";
import { restartsSection } from "./restarts.ts";

Deno.test("restartsSection() names the author with the login, or the login alone", () => {
  const shown = (names: Omit<RestartRecord["author"], "command">) => {
    const author = { ...names, command: "fleetctl restart" };
    const at = new Date(0).toISOString();
    const record = { schema: 1, id: "a", deviceId: "d1", deployment: "web", at, author, outcome: "Restarted" } as const;
    return JSON.stringify(restartsSection([record], 0));
  };
  assertStringIncludes(shown({ name: "ann", login: "admin" }), '"ann (login admin)"');
  assertStringIncludes(shown({ login: "admin" }), '"login admin"');
});
