/**
 * A container's reference to a secret.
 *
 * @module
 */
import { type Decoded, decodeError, object, optional, refined } from "../core/codec.ts";
import { environmentName, mountTarget } from "./container_formats.ts";
import { fileAccess, SECRET_MODE_DEFAULT } from "./container_settings.ts";
import { described, withRules } from "../core/schema.ts";
import { secretName } from "./secrets.ts";

const usedSecretShape = object({
  name: described("The secret's name in the fleet, or else in Podman.", secretName),
  env: described(
    "The environment variable that receives it. By default it is mounted at '/run/secrets/NAME'.",
    optional(environmentName),
  ),
  target: described("The path to mount it at instead.", optional(mountTarget)),
  ...fileAccess(SECRET_MODE_DEFAULT),
});
/** Decodes a reference to a secret. */
export const usedSecret = withRules(
  refined(usedSecretShape, (secret, path) => {
    const ofFile = (["target", "mode", "uid", "gid"] as const).find((member) => secret[member] !== undefined);
    if (secret.env !== undefined && ofFile !== undefined) throw decodeError(path, `has both env and ${ofFile}`);
    return secret;
  }),
  {
    rule: "!has(self.env) || !has(self.target) && !has(self.mode) && !has(self.uid) && !has(self.gid)",
    message: "must not have env together with target, mode, uid or gid",
  },
);
export type UsedSecret = Decoded<typeof usedSecret>;
