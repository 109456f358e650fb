/**
 * Decides whether a revoked device has lost its access, and what the user still has to do.
 *
 * @module
 */
import type { Eviction } from "../../../fleet/logins/records.ts";
import { shell } from "../../../lib/shell_command.ts";

/** The state of a device's password in the control plane's folder. It is `unknown` on a machine without that folder. */
export type PasswordState =
  | { readonly state: "none" | "unknown" }
  | { readonly state: "deleted"; readonly activation: string }
  /** The password still exists, because the control plane's folder could not be changed. */
  | { readonly state: "kept"; readonly folder: string };

interface RevocationFacts {
  readonly name: string;
  readonly hasKey: boolean;
  readonly password: PasswordState;
  /** The result of disconnecting the device from NATS. Undefined if the auth callout did not report one in time. */
  readonly eviction: Eviction | "unsupported" | undefined;
}

const AT_ISSUER = "if it has a user at an issuer, deactivate that";

export function revocationVerdict(
  { eviction, hasKey, name, password }: RevocationFacts,
): { readonly isOut: boolean; readonly steps: readonly string[] } {
  const notLockedOut = (...steps: string[]) => ({ isOut: false, steps });
  if (password.state === "deleted") {
    return notLockedOut(`its password is deleted, but still works. ${password.activation}`);
  }
  if (password.state === "kept") {
    return notLockedOut(
      `its password still works; delete ${password.folder}/devices/${name}, and run install.sh --control-plane`,
    );
  }
  const onControlPlane = `run '${shell`fleetctl device revoke ${name} --dir DIR`}' where the control plane's folder is`;
  const ifPassword = password.state === "unknown" && !hasKey
    ? [`if it has a password, that still works; ${onControlPlane}`]
    : [];
  switch (eviction) {
    case "done":
      return { isOut: true, steps: hasKey ? [] : [...ifPassword, AT_ISSUER] };
    case "password":
      return notLockedOut(
        password.state === "unknown"
          ? `it is connected with a password; ${onControlPlane}`
          : "it is connected with a password that the folder no longer has; restart the servers with their new nats.conf",
      );
    case "partial":
      return notLockedOut(
        "a NATS server does not answer; unless that server is down, the device may stay connected to it until it answers",
        ...ifPassword,
      );
    case undefined:
      return notLockedOut(
        "the revocation is saved, but no callout has confirmed it; start or upgrade fleet-callout, which then " +
          "disconnects the device, and check with 'fleetctl nats check'",
        ...ifPassword,
      );
    case "unsupported":
      return notLockedOut(
        "this control plane cannot refuse an issuer's tokens; run this version's 'install.sh --control-plane', and " +
          `repeat this command. Meanwhile, ${AT_ISSUER}: the device then has access until its token expires`,
        ...password.state === "none" ? ["a password that you have deleted works until NATS is reloaded"] : ifPassword,
      );
  }
}
