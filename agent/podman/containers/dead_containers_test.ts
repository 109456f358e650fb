import { assertEquals } from "@std/assert";
import { inTempDir } from "../../../testing/temp_files.ts";
import { PodmanEngine } from "../engine/podman_engine.ts";

/** Above the highest process ID of Linux. */
const GONE = 5_000_000;

interface Case {
  readonly pid?: number;
  readonly conmonPid?: number;
  /** By the last part of a request's path: how that request changes the listed container. */
  readonly effects?: Readonly<Record<string, object>>;
  readonly refusesInspection?: boolean;
  readonly top?: string;
  readonly expected: string;
}

const CASES: Readonly<Record<string, Case>> = {
  "its process is alive": { pid: Deno.pid, refusesInspection: true, expected: "running 0" },
  "an inspection records its exit": {
    effects: { json: { State: "stopped", Pid: 0, ExitCode: 3 } },
    expected: "exited 3",
  },
  "Podman cannot record its exit": { refusesInspection: true, expected: "exited 137" },
  "conmon is about to report its exit": { conmonPid: Deno.pid, expected: "running 0" },
  "conmon is gone on Podman 5": { effects: { stop: { State: "exited", Pid: 0, ExitCode: -1 } }, expected: "exited -1" },
  "conmon is gone on Podman 4": { effects: { stop: { State: "stopping" } }, expected: "exited 137 stuck" },
  "it runs in another PID namespace": { top: '{"Processes":[["1"]]}', expected: "running 0" },
  "Podman has just restarted it in another PID namespace": {
    effects: { top: { Pid: GONE + 1 }, stop: { State: "exited", Pid: 0 } },
    expected: "running 0",
  },
};

for (const [condition, given] of Object.entries(CASES)) {
  Deno.test(`a container that Podman calls running is listed as "${given.expected}" if ${condition}`, () =>
    inTempDir(async (folder) => {
      const path = `${folder}/podman.sock`;
      const container = {
        Id: "a",
        Names: ["app"],
        State: "running",
        Pid: given.pid ?? GONE,
        StartedAt: 1,
        ExitedAt: 0,
        ExitCode: 0,
      };
      await using _server = Deno.serve({ path, onListen() {} }, ({ url }) => {
        const action = new URL(url).pathname.split("/containers/a/")[1];
        if (action === undefined) return Response.json([container]);
        Object.assign(container, given.effects?.[action]);
        if (action === "top") return new Response(given.top ?? "");
        if (action === "stop" || given.refusesInspection) return Response.json({}, { status: 500 });
        const State = { ...container, Status: container.State, ConmonPid: given.conmonPid ?? GONE };
        return Response.json({ State, RestartCount: 0, HostConfig: { RestartPolicy: { Name: "always" } } });
      });
      const [listed] = await new PodmanEngine(path).list({});
      assertEquals(`${listed?.phase} ${listed?.exitCode}${listed?.isStuck ? " stuck" : ""}`, given.expected);
    }));
}
