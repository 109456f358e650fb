/**
 * `fleetctl device enroll`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { createHash, createPublicKey, generateKeyPairSync } from "node:crypto";
import type { TokenSettings } from "../../../fleet/logins/callout_settings.ts";
import { decodeWrittenSecret } from "../../../lib/config/written_text.ts";
import { ZITADEL_DEVICE_ROLE } from "../../../lib/identity/identity_settings.ts";
import { parseServiceKey, type ServiceKey } from "../../../lib/identity/token_request.ts";
import { inputError } from "../../../lib/program.ts";
import { shellWords } from "../../../lib/shell_command.ts";
import { parseResourceName } from "../../arguments.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { createSelfSigned } from "../../nats/folder/certificates.ts";
import { CA_FILE, readPlan } from "../../nats/folder/control_files.ts";
import { activationStep, addPassword } from "../../nats/devices/device_passwords.ts";
import { Folder } from "../../nats/folder/folder.ts";
import { backupDueText, commitChange } from "../../nats/folder/folder_change.ts";
import { deviceUrls, tokenSettingsOf } from "../../nats/plan.ts";
import { enrollInZitadel } from "../../nats/devices/zitadel.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";
import { folderOption } from "../nats/nats_init.ts";

const HELP = `
Examples:
  fleetctl device enroll device-7 --zitadel-token-file token
  fleetctl device enroll device-7

The command writes the device's credentials to a folder, and prints the options for install.sh on that device.
If the fleet uses Zitadel and you give no --zitadel-token-file, the command lists the steps to take in Zitadel.
If the fleet uses another OpenID issuer, the command generates a key. Without an issuer, it generates a password.`;

const KEY_FILE = "zitadel-key.json";
const OIDC_KEY_FILE = "oidc-key.json";

interface EnrollOptions {
  readonly deviceId: string;
  readonly dir: string;
  readonly out?: string;
  readonly zitadelTokenFile?: string;
  readonly newKey?: boolean;
  readonly withPassword?: boolean;
  /**
   * The path of the file with the device's existing password. The name `passwordFile` is already taken by the option
   * for the administrator's own password.
   */
  readonly readmit?: string;
}

/** How to set up a device's login: the `flags` for `install.sh`, and the manual `steps` to take before running it. */
interface Login {
  readonly flags: readonly string[];
  readonly steps: readonly string[];
}

export function addEnroll(device: Command, runner: CommandRunner): void {
  device.command("enroll").description("create a device's credentials and print its install options")
    .argument("<id>", "the device id")
    .addOption(folderOption())
    .option("--out <folder>", "where to write the device's files (default: a folder named after the device)")
    .option("--zitadel-token-file <file>", "create the user and key in Zitadel with this personal access token")
    .option("--new-key", "add a key even if the user already exists in Zitadel")
    .addOption(
      new Option("--with-password", "use a password even if the fleet has an issuer").conflicts("zitadelTokenFile"),
    )
    .addOption(
      new Option("--readmit <file>", "admit the password that the device already has, after a restore")
        .conflicts("zitadelTokenFile"),
    )
    .addHelpText("after", HELP)
    .action((id, options) =>
      runner.runStandalone(enrollCommand, {
        ...options,
        deviceId: parseResourceName(device, "Device", id, { isNew: true }),
      })
    );
}

async function enrollCommand(options: EnrollOptions, world: FleetctlWorld): Promise<ExitCode> {
  const { deviceId, zitadelTokenFile, readmit } = options;
  const control = new Folder(options.dir);
  const plan = readPlan(control);
  const { zitadelUrl: issuer } = plan;
  if (options.newKey && plan.oidcIssuer !== undefined) {
    throw inputError(
      "--new-key works only with Zitadel; to replace this device's key, enroll into an empty folder (--out)",
    );
  }
  if (options.newKey && zitadelTokenFile === undefined) throw inputError("--new-key requires --zitadel-token-file");
  if (zitadelTokenFile !== undefined && issuer === undefined) {
    throw inputError("--zitadel-token-file: this control plane was set up without --zitadel-url");
  }
  const trusted = control.read(CA_FILE);
  if (trusted === null) throw control.unusableError(CA_FILE, "it is missing");
  const out = new Folder(options.out ?? deviceId);
  // Save the CA file now, to check that the output folder is writable before asking for a key. The identity provider
  // Zitadel hands out a device's key only once, so a key that cannot be saved is lost.
  out.write(CA_FILE, trusted);
  await out.save();
  const tokens = options.withPassword || readmit !== undefined ? undefined : tokenSettingsOf(plan);
  const { flags, steps } = tokens === undefined
    ? await preparePasswordLogin(options, out, world)
    : issuer === undefined
    ? await prepareOidcLogin(deviceId, tokens, plan.oidcScope, out)
    : await prepareKeyLogin({ ...options, issuer, projectId: tokens.audience }, out, world);
  await out.save();
  const servers = deviceUrls(plan).flatMap((url) => ["--nats-server", url]);
  const words = ["--device-id", deviceId, ...servers, "--ca-file", CA_FILE, ...flags, "--podman"];
  const last = readmit === undefined
    ? `Copy ${out.path} to the device. In that folder, run install.sh as root with:`
    : "The device then reconnects by itself. Its install options are:";
  const next = [...steps, last];
  await world.terminal.err(`${next.join("\n")}\n`);
  await world.terminal.out(`${shellWords(words)}\n`);
  return EXIT.ok;
}

async function preparePasswordLogin(options: EnrollOptions, out: Folder, world: FleetctlWorld): Promise<Login> {
  const { deviceId, dir, readmit } = options;
  const known = readmit === undefined ? undefined : decodeWrittenSecret(await world.readInput(readmit)).trim();
  if (known !== undefined && !/^[0-9a-f]{64}$/.test(known)) {
    throw inputError("--readmit: must contain only a password that 'fleetctl device enroll' generated");
  }
  const { folder, result: { plan, password, existed } } = await commitChange(
    dir,
    (control) => addPassword(control, deviceId, known),
    world,
  );
  out.write("password", `${password}\n`);
  if (!existed) await note(world.terminal, backupDueText(folder));
  else if (known === undefined) {
    await note(
      world.terminal,
      `warning: ${deviceId} is already enrolled, and this is the same password. For another machine, choose another ` +
        `id; to revoke the password, delete ${folder.path}/devices/${deviceId} and enroll again`,
    );
  }
  return {
    flags: ["--nats-user", deviceId, "--nats-password-file", "password"],
    steps: [activationStep(plan, "the login")],
  };
}

async function prepareKeyLogin(
  options: EnrollOptions & { issuer: string; projectId: string },
  out: Folder,
  world: FleetctlWorld,
): Promise<Login> {
  const { deviceId, issuer, projectId, newKey = false, zitadelTokenFile } = options;
  const flags = ["--zitadel-key", KEY_FILE, "--zitadel-url", issuer, "--zitadel-project", projectId];
  if (readSavedKey(out, KEY_FILE, deviceId) !== null && !newKey) return { flags, steps: [] };
  if (zitadelTokenFile === undefined) {
    const steps = [
      `Run this again with --zitadel-token-file, or do the following at ${issuer}:`,
      `  1. Create a service user with the user ID ${deviceId} and the access token type JWT.`,
      `  2. Grant it the role ${ZITADEL_DEVICE_ROLE} of project ${projectId}.`,
      `  3. Add a JSON key, and save it as ${out.path}/${KEY_FILE}.`,
    ];
    return { flags, steps };
  }
  const token = decodeWrittenSecret(await world.readInput(zitadelTokenFile)).trim();
  // Validate the token before it goes into an HTTP header. Deno's error for an invalid header would reveal the token.
  if (!/^[\w.~+/=-]+$/.test(token)) throw inputError("--zitadel-token-file: must contain only a personal access token");
  out.write(KEY_FILE, await enrollInZitadel({ issuer, projectId, token, deviceId, newKey }, world.signal));
  return { flags, steps: [] };
}

/**
 * Prepares a device's login at an OpenID issuer, with a key that is generated here. A second run reuses the saved key,
 * because the issuer may already know its public half.
 */
async function prepareOidcLogin(
  deviceId: string,
  { issuer, audience, requiredClaim }: TokenSettings,
  scopes: readonly string[] = [],
  out: Folder,
): Promise<Login> {
  const key = readSavedKey(out, OIDC_KEY_FILE, deviceId) ??
    parseServiceKey(out.write(OIDC_KEY_FILE, generateKeyFile(deviceId)));
  const { certificate, keySet } = await publicKeyFiles(key);
  out.write("certificate.pem", certificate);
  out.write("jwks.json", keySet);
  return {
    flags: ["--oidc-key", OIDC_KEY_FILE, "--oidc-issuer", issuer, ...scopes.flatMap((name) => ["--oidc-scope", name])],
    steps: [
      `Do the following at ${issuer}:`,
      `  1. Create a client with the ID ${deviceId} that uses client credentials and authenticates with a signed JWT.`,
      `  2. Give it ${out.path}/certificate.pem, or jwks.json beside it.`,
      `  3. Give its tokens the audience ${audience}, and ${requiredClaim.value} in the claim ${requiredClaim.name}.`,
    ],
  };
}

function readSavedKey(out: Folder, file: string, deviceId: string): ServiceKey | null {
  const text = out.read(file);
  if (text === null) return null;
  let key: ServiceKey;
  try {
    key = parseServiceKey(text);
  } catch (error) {
    throw out.unusableError(file, error);
  }
  if (key.userId !== deviceId) throw out.unusableError(file, `it belongs to user ${key.userId}, not ${deviceId}`);
  return key;
}

// The functions below generate device keys for OpenID issuers that, unlike Zitadel, do not hand out keys.

/** Generates an RSA key, and returns it in the file format that the agent reads. */
function generateKeyFile(deviceId: string): string {
  const { privateKey, publicKey } = generateKeyPairSync("rsa", { modulusLength: 2_048 });
  // Compute the key ID as Keycloak does for an uploaded certificate. With any other ID, Keycloak cannot find the key.
  const keyId = createHash("sha256").update(publicKey.export({ type: "spki", format: "der" })).digest("base64url");
  const key = privateKey.export({ type: "pkcs8", format: "pem" });
  return `${JSON.stringify({ userId: deviceId, keyId, key }, null, 2)}\n`;
}

/** Returns the public key as a self-signed certificate and as a JSON Web Key Set. Issuers ask for one or the other. */
async function publicKeyFiles(
  { keyId, privateKey, userId }: ServiceKey,
): Promise<{ readonly certificate: string; readonly keySet: string }> {
  const pem = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  const key = { ...createPublicKey(pem).export({ format: "jwk" }), kid: keyId, use: "sig", alg: "RS256" };
  return { certificate: await createSelfSigned(pem, userId), keySet: `${JSON.stringify({ keys: [key] }, null, 2)}\n` };
}
