import { assertEquals } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { runProgram, tryProgram } from "../../../testing/run_program.ts";

const ID = "0123456789abcdef".repeat(4);

Deno.test("the generated condition knows a health check's unit by the name of every Podman, and no other", async () => {
  const folder = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${folder}/id`, "#!/bin/sh\necho fleet-agent\n", { mode: 0o755 });
    await Deno.writeTextFile(`${folder}/health-check.sh`, 'echo "$1"; exit 77');
    const env = { PATH: `${folder}:${Deno.env.get("PATH")}`, FLEET_LIBRARY: folder };
    await runProgram("sh", [`${REPOSITORY_ROOT}/deploy/containers/user-generator.sh`, folder], { env });
    const dropIn = await Deno.readTextFile(`${folder}/service.d/harmony-fleet-health.conf`);
    // systemd reads a doubled $ or % as one.
    const script = /^ExecCondition=\S+ -c '(.*)' sh %N$/m.exec(dropIn)?.[1]?.replaceAll(/([$%])\1/g, "$1") ?? "";
    const outcome = async (unit: string) => {
      const { code, out } = await tryProgram("sh", ["-c", script, "sh", unit]);
      return [code, out.trim()];
    };
    for (const unit of [ID, `${ID}-5f3a`, `libpod-healthcheck-${ID}`, `libpod-healthcheck-${ID}-5f3a`]) {
      assertEquals(await outcome(unit), [1, ID], unit);
    }
    for (const unit of ["podman", `libpod-conmon-${ID}`, "libpod-healthcheck-other"]) {
      assertEquals(await outcome(unit), [0, ""], unit);
    }
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
