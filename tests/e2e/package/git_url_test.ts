/** The package, installed from Git in each way that docs/reference/library.md shows. */
import { join } from "node:path";
import { missingProgram } from "../../../testing/find_program.ts";
import {
  DENO,
  installByDeno,
  missingCheckout,
  missingRegistry,
  NATS_FOR_DENO,
  NATS_FOR_NPM,
  unless,
  useInstalled,
} from "./installed_package.ts";
import { Workspace } from "./workspace.ts";

async function checkInstalls(t: Deno.TestContext, space: Workspace): Promise<void> {
  await t.step("npm installs the package from a Git URL", async (t) => {
    const project = space.folder({ "package.json": '{"type":"module"}' });
    await space.run(project, "npm", "install", `git+file://${space.repository}`, ...NATS_FOR_NPM);
    await useInstalled(t, space, project, join(project, "node_modules", ".bin"));
  });

  await t.step("deno installs the package from a Git URL", async (t) => {
    const project = space.folder({ "deno.json": '{"links":["./clone"]}' });
    await space.run(project, "git", "clone", `file://${space.repository}`, "clone");
    await space.run(join(project, "clone"), DENO, "task", "package");
    await space.run(project, DENO, "add", ...NATS_FOR_DENO);
    const bin = await installByDeno(space, project, "clone");
    await useInstalled(t, space, project, bin, []);
  });
}

Deno.test(unless(missingProgram("npm", "git") ?? missingCheckout, "the repository", async (t) => {
  using space = new Workspace();
  await space.commit();
  await t.step(unless(await missingRegistry(space), "is installed", (t) => checkInstalls(t, space)));
}));
