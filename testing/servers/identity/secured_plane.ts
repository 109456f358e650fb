/**
 * A test issuer, and a control plane whose server asks an auth callout about each device.
 *
 * @module
 */
import { buildScript } from "../../../build/script_form.ts";
import { type Child, startChild } from "../../child_process.ts";
import { type ControlPlaneOptions, startControlPlane } from "../nats/control_plane.ts";
import { TestIssuer } from "./test_issuer.ts";
import { ownCache } from "../../builds/own_cache.ts";

export type SecuredPlane = Awaited<ReturnType<typeof startSecuredPlane>>;

/** No callout runs yet. */
export async function startSecuredPlane(options: ControlPlaneOptions = {}) {
  await using stack = new AsyncDisposableStack();
  const issuer = stack.use(new TestIssuer());
  const zitadel = { zitadelUrl: issuer.url, zitadelProject: issuer.projectId };
  const plane = stack.use(await startControlPlane({ ...options, ...zitadel }));
  const calloutConfig = `${plane.dir}/callout/callout.json`;
  const owned = stack.move();

  /** Runs the built program until the plane is disposed. Resolves when it answers logins. */
  async function startCalloutProcess(logFile = `${plane.dir}/callout.log`): Promise<Child> {
    const outPath = `${plane.dir}/fleet-operator`;
    await buildScript({ program: "fleet-operator", version: "1.0.0", outPath });
    await Deno.writeTextFile(logFile, "");
    const command = [outPath, "auth-callout", "--config", calloutConfig];
    const child = startChild({ command, logFile, env: ownCache("fleet-operator") });
    owned.use(child);
    await child.printed(/auth callout started/);
    return child;
  }
  return { ...plane, issuer, calloutConfig, startCalloutProcess, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
