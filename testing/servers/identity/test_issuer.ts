/**
 * An OpenID Connect issuer for tests, benchmarks and the demo. It has Zitadel's endpoints, scopes and claims for
 * service users, and checks their assertions.
 *
 * @module
 */
import { decodeProtectedHeader, importSPKI, type JWTPayload, jwtVerify } from "jose";
import { Buffer } from "node:buffer";
import { generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { errorText } from "../../../contracts/core/errors.ts";
import { type TokenSettings, zitadelTokenSettings } from "../../../fleet/logins/callout_settings.ts";
import {
  type IdentitySettings,
  ZITADEL_DEVICE_ROLE,
  zitadelRolesClaim,
} from "../../../lib/identity/identity_settings.ts";

interface TestIssuerOptions {
  /** The address to listen on. Default 127.0.0.1; any other needs `tls`. */
  readonly hostname?: string;
  /** The host in its URL, for clients behind address translation. Default `hostname` */
  readonly reachedAt?: string;
  /** PEM texts. */
  readonly tls?: { readonly cert: string; readonly key: string };
}

/** A key takes a fifth of a second to make, so the issuers of a process share them. No issuer takes one twice. */
const KEY_PAIRS: { readonly privateKey: KeyObject; readonly publicKey: KeyObject }[] = [];

export class TestIssuer implements AsyncDisposable {
  readonly url: string;
  readonly projectId = "271828182845904523";
  lifetimeS = 12 * 3_600;
  /** While set, it answers every request. */
  fault: (() => Response | Promise<Response>) | undefined;
  otherRoutes: (request: Request, body: string) => Response = () => new Response(null, { status: 404 });
  readonly served = { tokens: 0, keySets: 0 };
  /** The users that have the device role. */
  readonly devices = new Set<string>();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #userKeys = new Map<string, { readonly userId: string; readonly publicPem: string }>();
  #keysTaken = 0;
  #signing = this.#newKey();
  #published = [this.#signing];

  constructor({ hostname = "127.0.0.1", reachedAt = hostname, tls }: TestIssuerOptions = {}) {
    this.#server = Deno.serve({ hostname, port: 0, onListen() {}, ...tls }, (request) => this.#answer(request));
    this.url = `${tls === undefined ? "http" : "https"}://${reachedAt}:${this.#server.addr.port}`;
  }

  /** The `tokens` section of a callout that trusts this issuer. */
  get tokenSettings(): TokenSettings {
    return zitadelTokenSettings(this.url, this.projectId);
  }

  get keySet(): { keys: object[] } {
    return { keys: this.#published.map(({ id, publicKey }) => ({ ...publicKey.export({ format: "jwk" }), kid: id })) };
  }

  /** Registers a service user's public key (SPKI) and grants the device role. @returns the key's ID */
  addKey(userId: string, publicPem: string): string {
    const keyId = crypto.randomUUID();
    this.#userKeys.set(keyId, { userId, publicPem });
    this.devices.add(userId);
    return keyId;
  }

  /** Creates a service user with the device role. @returns the text of its key file */
  newKeyFile(userId: string, expirationDate = "9999-12-31T23:59:59Z"): string {
    const { privateKey, publicKey } = this.#newKey();
    const keyId = this.addKey(userId, publicKey.export({ type: "spki", format: "pem" }).toString());
    const key = privateKey.export({ type: "pkcs1", format: "pem" });
    return JSON.stringify({ type: "serviceaccount", keyId, key, expirationDate, userId });
  }

  /** Writes a new key file. @returns the `identity` section of the device's `agent.json` */
  async enroll(deviceId: string, keyFile: string, expirationDate?: string): Promise<IdentitySettings> {
    await Deno.writeTextFile(keyFile, this.newKeyFile(deviceId, expirationDate), { mode: 0o600 });
    return { issuer: this.url, projectId: this.projectId, keyFile };
  }

  /** A device's access token, without a request. An undefined change removes the claim. */
  token(deviceId: string, changes: Readonly<Record<string, unknown>> = {}, header: object = {}): string {
    const nowS = Math.floor(Date.now() / 1_000);
    const claims: JWTPayload = {
      iss: this.url,
      sub: deviceId,
      device_id: deviceId,
      aud: [this.projectId],
      iat: nowS,
      nbf: nowS,
      exp: nowS + this.lifetimeS,
      jti: crypto.randomUUID(),
      [zitadelRolesClaim(this.projectId)]: { [ZITADEL_DEVICE_ROLE]: { "1": "fleet.example" } },
    };
    const signed = [{ alg: "RS256", kid: this.#signing.id, ...header }, { ...claims, ...changes }]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${sign("sha256", Buffer.from(signed), this.#signing.privateKey).toString("base64url")}`;
  }

  /** Signs with a new key. The previous ones stay published until {@link withdrawOldKeys}. */
  rotate(): void {
    this.#signing = this.#newKey();
    this.#published.push(this.#signing);
  }

  withdrawOldKeys(): void {
    this.#published = [this.#signing];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  #newKey() {
    const pair = KEY_PAIRS[this.#keysTaken++] ??= generateKeyPairSync("rsa", { modulusLength: 2_048 });
    return { id: crypto.randomUUID(), ...pair };
  }

  async #answer(request: Request): Promise<Response> {
    const body = await request.text().catch(() => "");
    const form = new URLSearchParams(body);
    if (this.fault !== undefined) return await this.fault();
    switch (new URL(request.url).pathname) {
      case "/.well-known/openid-configuration":
        return Response.json({
          issuer: this.url,
          jwks_uri: `${this.url}/oauth/v2/keys`,
          token_endpoint: `${this.url}/oauth/v2/token`,
        });
      case "/oauth/v2/keys":
        this.served.keySets++;
        return Response.json(this.keySet);
      case "/oauth/v2/token":
        return await this.#grant(form).catch((error) =>
          Response.json({ error: "invalid_grant", error_description: errorText(error) }, { status: 400 })
        );
      default:
        return this.otherRoutes(request, body);
    }
  }

  async #grant(form: URLSearchParams): Promise<Response> {
    const isBearer = form.get("grant_type") === "urn:ietf:params:oauth:grant-type:jwt-bearer";
    const assertion = form.get(isBearer ? "assertion" : "client_assertion") ?? "";
    const key = this.#userKeys.get(decodeProtectedHeader(assertion).kid ?? "");
    if (key === undefined) throw new Error("unknown key");
    const { publicPem, userId } = key;
    // verifyJWTProfile in Zitadel's internal/api/oidc/token_jwt_profile.go
    const expected = { issuer: userId, subject: userId, audience: this.url, maxTokenAge: "1h" };
    await jwtVerify(assertion, await importSPKI(publicPem, "RS256"), expected);
    const scope = form.get("scope") ?? "";
    // Like Zitadel, it gives any audience to anyone who asks: AddAudScopeToAudience, called in the same file.
    const aud = Array.from(scope.matchAll(/:project:id:(\S+):aud/g), ([, projectId]) => projectId);
    const hasRole = this.devices.has(userId) && scope.includes(`:project:role:${ZITADEL_DEVICE_ROLE}`);
    const token = this.token(userId, hasRole ? { aud } : { aud, [zitadelRolesClaim(this.projectId)]: undefined });
    this.served.tokens++;
    return Response.json({ access_token: token, token_type: "Bearer", expires_in: this.lifetimeS });
  }
}
