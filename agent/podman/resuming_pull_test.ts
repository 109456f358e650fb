import { assertEquals } from "@std/assert";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { engineError } from "./engine_error.ts";
import { podmanUserFiles } from "./podman_user_files.ts";
import { type LayerStorage, ResumingPull } from "./resuming_pull.ts";

Deno.test("a Podman that is too slow to report its settings is left to pull by itself", async () => {
  const asked: string[] = [];
  const get = ({ path }: { path: string }) => {
    asked.push(path);
    return Promise.reject(engineError("E_ENGINE_TIMEOUT", "Cannot read Podman's settings: no response in time"));
  };
  const settings = { folder: "", userFiles: podmanUserFiles("", undefined, 0), clock: systemClock, log: silentLogger };
  const pull = new ResumingPull(settings, { api: { get } } as unknown as LayerStorage);
  await pull.fetchLayers("r.example/app:1", new AbortController().signal, {});
  assertEquals(asked, ["/libpod/info"]);
});
