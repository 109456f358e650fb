/**
 * The opening of `--auth`: how devices log in, and who cannot.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { readServiceKey, requestToken } from "../../lib/identity/token_request.ts";
import { expectEqual } from "../expectation.ts";
import type { Story } from "../story.ts";

function outcome(attempt: Promise<unknown>): Promise<string> {
  return attempt.then(() => "allowed", (error) => isFleetError(error, "E_BUS_AUTH") ? "refused" : errorText(error));
}

export async function showLogins(story: Story): Promise<void> {
  const { screen, signal, world: { auth, directory } } = story;
  if (auth === null) return;
  const { issuer, open } = auth.plane;
  screen.heading("0. Every device has its own key");
  screen.say(
    'NATS runs the configuration of "fleetctl nats init", and knows no device. Each agent uses its key to get an ' +
      "access token from the issuer, a stand-in for Zitadel. The auth callout checks the token and grants access " +
      "to that device's data only.",
  );
  const logIn = (deviceId: string, value: string) => open({ deviceId, auth: { kind: "token", token: { value } } });

  const identity = await issuer.enroll("visitor", `${directory}/visitor-key.json`);
  issuer.devices.delete("visitor");
  const { value } = await requestToken(identity, await readServiceKey(identity.keyFile), Date.now(), signal);
  story.check(expectEqual("a valid token without the device role", "refused", await outcome(logIn("visitor", value))));

  const bus = await logIn("device-1", issuer.token("device-1"));
  const info = await bus.bucket(BUCKETS.deviceInfo);
  story.check(expectEqual("device-1 reads its own data", "allowed", await outcome(info.get(deviceKey("device-1")))));
  story.check(expectEqual("device-1 reads device-2's data", "refused", await outcome(info.get(deviceKey("device-2")))));
  await bus.close();
}
