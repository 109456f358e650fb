/** How `FileEditor` learns the result of a script on a real Podman. */
import { assertEquals, assertRejects } from "@std/assert";
import { DISK_FULL_EXIT_CODE, FileEditor } from "../../../agent/podman/api/file_editor.ts";
import { PodmanApi } from "../../../agent/podman/api/podman_api.ts";
import type { PodmanRequest } from "../../../agent/podman/api/podman_http.ts";
import { readDiskSpace } from "../../../agent/podman/disk/disk_space.ts";
import { DiskFullError } from "../../../agent/podman/engine_error.ts";
import { canRun, runProgram } from "../../../testing/run_program.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
const canMount = missing === undefined && canRun("unshare", ["--mount", "mount", "-t", "tmpfs", "tmpfs", "/mnt"]);

/** Reports the exit code 0 for every container, as Podman 5 does while its database is on a full disk. */
class LosingExitCodes extends PodmanApi {
  override async ask(request: PodmanRequest) {
    const answer = await super.ask(request);
    return request.path.endsWith("/wait") ? { ...answer, body: "0" } : answer;
  }
}

Deno.test({
  name: `Podman: an edit succeeds only if its script does${skipped}`,
  ignore: missing !== undefined,
  fn: async (test) => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const editor = new FileEditor(new PodmanApi(service.socket), "");
    const withoutCodes = new FileEditor(new LosingExitCodes(service.socket), "");

    await test.step("the exit code decides, even if the container can create no file", async () => {
      const settings = { read_only_filesystem: true };
      await editor.run("edit", { script: "exit 0", settings });
      await assertRejects(() => editor.run("edit", { script: "exit 3" }), Error, "exited with code 3");
      await assertRejects(() => editor.run("edit", { script: `exit ${DISK_FULL_EXIT_CODE}` }), DiskFullError);
    });

    await test.step("a failure is noticed although Podman has lost the exit code", async () => {
      const run = (word: string) => withoutCodes.run("edit", { script: '[ "$1" = "a b" ]', args: [word] });
      await run("a b");
      await assertRejects(() => run("c"), Error, "Cannot edit: Podman has lost the result");
    });

    await test.step({
      name: `a success is noticed on a full disk${canMount ? "" : " (skipped: no tmpfs can be mounted)"}`,
      ignore: !canMount,
      fn: async () => {
        const volumes = `${service.directory}/root/volumes`;
        await runProgram("mount", ["-t", "tmpfs", "-o", "size=1m", "tmpfs", volumes]);
        stack.defer(async () => void await runProgram("umount", ["--lazy", volumes]));
        await withoutCodes.run("edit", { script: "! cat /dev/zero >/file/filler", file: volumes });
        assertEquals(readDiskSpace(volumes)?.free.bytes, 0);
      },
    });
  },
});
