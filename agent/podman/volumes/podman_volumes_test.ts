import { assertEquals, assertRejects } from "@std/assert";
import { MOUNTS_ANNOTATION } from "./mount_points.ts";
import { FileEditor } from "../api/file_editor.ts";
import { PodmanApi } from "../api/podman_api.ts";
import type { PodmanRequest } from "../api/podman_http.ts";
import { PodmanVolumes } from "./podman_volumes.ts";

const NEVER = "0001-01-01T00:00:00Z";

/** Has one container, whose volume has an owner, and no room for the editor. */
class FullDisk extends PodmanApi {
  refusals = 0;

  constructor(readonly startedAt: string) {
    super("unused.sock");
  }

  override ask({ path }: PodmanRequest) {
    const answer = (status: number, body: unknown) => Promise.resolve({ status, body: JSON.stringify(body) });
    if (path === "/libpod/containers/json") return answer(200, []);
    if (path.endsWith("/create")) {
      this.refusals++;
      return answer(500, { message: "no space left on device" });
    }
    if (!path.endsWith("/json")) return answer(204, "");
    const record = { targets: ["/data"], owners: { "/data": "1000:1000" } };
    return answer(200, {
      Id: "app",
      State: { Status: this.startedAt === NEVER ? "created" : "exited", StartedAt: this.startedAt },
      Config: { Annotations: { [MOUNTS_ANNOTATION]: JSON.stringify(record) } },
      Mounts: [{ Name: "data", Destination: "/data" }],
    });
  }
}

const volumesOf = (api: PodmanApi) =>
  new PodmanVolumes(api, new FileEditor(api, ""), { shippedPaths: () => Promise.resolve(new Set()) });

Deno.test("a first start fails if the volume cannot be given to its owner", async () => {
  const volumes = volumesOf(new FullDisk(NEVER));
  await assertRejects(() => volumes.beforeStart("app"), Error, "set the owner of the volumes of app");
});

Deno.test("a container that has run starts again, even if its volume cannot be edited", async () => {
  const podman = new FullDisk("2026-01-01T00:00:00Z");
  await volumesOf(podman).beforeStart("app");
  assertEquals(podman.refusals, 1);
});
