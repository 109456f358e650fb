import { assert } from "@std/assert";
import { tempFolder } from "../../../testing/temp_files.ts";
import { FileEditor, SUCCESS_EXIT_CODE } from "../api/file_editor.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { PODMAN_REQUEST_TIMEOUT_MS, type PodmanRequest } from "../api/podman_http.ts";
import { ContainerFiles } from "../containers/container_files.ts";
import { PodmanSecrets } from "../containers/podman_secrets.ts";
import { PodmanCheckoutStorage } from "./podman_checkout_storage.ts";

Deno.test("a checkout waits minutes for its script", async () => {
  await using root = await tempFolder();
  await Deno.mkdir(`${root.dir}/volumes/a/_data`, { recursive: true });
  let waitMs = 0;
  const ask = ({ path, timeoutMs = PODMAN_REQUEST_TIMEOUT_MS }: PodmanRequest) => {
    if (path.endsWith("/wait")) waitMs = timeoutMs;
    const body = path.endsWith("/wait") ? `${SUCCESS_EXIT_CODE}` : '{"Mountpoint": "/volumes/a/_data"}';
    return Promise.resolve({ status: 200, body });
  };
  const api = { ask, expect: ask } as unknown as PodmanApi;
  const files = new ContainerFiles(new PodmanSecrets(api, () => Promise.resolve()));
  const editor = new FileEditor(api, "");
  const storage = new PodmanCheckoutStorage({ api, editor, files, withRoom: (step) => step(), machineRoot: root.dir });
  await storage.execute("site", [{ kind: "sync" }]);
  assert(waitMs >= 5 * 60_000, `${waitMs} ms`);
});
