import { assertEquals } from "@std/assert";
import { containerOf, listed } from "../api/podman_answers.ts";
import { engineError } from "../engine_error.ts";
import { PastRuns } from "./past_runs.ts";

const RESTARTED = listed(
  { Id: "1", Names: ["shop.worker"], State: "running", StartedAt: 200, ExitedAt: 199, ExitCode: 0, Restarts: 1 },
  "",
);
const DIED = { status: 200, body: JSON.stringify({ Actor: { Attributes: { containerExitCode: "0" } } }) };
const FAILURES = {
  "times out": engineError("E_ENGINE_TIMEOUT", "no answer"),
  "loses its connection": engineError("E_ENGINE_UNREACHABLE", "connection reset"),
  "is refused": { status: 500, body: "{}" },
};

/** Reads a restarted container's exit code, while Podman gives these answers to the requests for its events. */
async function readExit(...answers: (typeof DIED | Error)[]) {
  let requests = 0;
  const pastRuns = new PastRuns({
    ask({ path }) {
      if (path !== "/libpod/events") return Promise.resolve({ status: 404, body: "" });
      const answer = answers[requests++] ?? new Error("too many requests");
      return answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer);
    },
  });
  const { previousExitCode: code } = await pastRuns.readRuns(containerOf(RESTARTED), RESTARTED);
  return { code, requests };
}

for (const [what, failure] of Object.entries(FAILURES)) {
  Deno.test(`the agent asks once more for an exit code if the request ${what}`, async () => {
    assertEquals(await readExit(failure, DIED), { code: 0, requests: 2 });
    assertEquals(await readExit(failure, failure), { code: undefined, requests: 2 });
  });
}

Deno.test("the agent does not ask again if Podman answers, even without an exit code", async () => {
  assertEquals(await readExit(DIED), { code: 0, requests: 1 });
  assertEquals(await readExit({ status: 200, body: "" }), { code: undefined, requests: 1 });
});
