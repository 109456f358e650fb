/**
 * A real `nats-server` with a certificate of an authority that only the test knows.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import {
  createTestAuthority,
  type IssueOptions,
  type ServerCertificate,
  type TestAuthority,
} from "../https/test_authority.ts";
import { type NatsServer, type NatsServerOptions, startNatsServer } from "./nats_server.ts";
import { tlsConfig } from "./server_config.ts";

/** How it is started: what its certificate says, and configuration lines beside those of TLS. */
export type TlsServerOptions =
  & IssueOptions
  & Pick<NatsServerOptions, "config" | "jetStream" | "program">
  & {
    readonly expired?: boolean;
    /** Also listens for `wss://`, on a port of its choice. */
    readonly websocket?: boolean;
    /** Where its directory is made. Default among the temporary files */
    readonly parent?: string;
  };

/** A running server with TLS. */
export interface TlsNatsServer extends AsyncDisposable {
  readonly server: NatsServer;
  /** `tls://localhost:<port>` */
  readonly url: string;
  readonly authority: TestAuthority;
  /** The authority, in PEM. */
  readonly caFile: string;
  /** Configuration lines of its TLS, for another server with the same certificate. */
  readonly config: string;
  /** Holds the certificates. */
  readonly directory: string;
  /** Gives it another certificate, which it shows once it is restarted. */
  show(certificate: ServerCertificate): Promise<void>;
}

/**
 * Starts one.
 *
 * @param options What its certificate says
 */
export async function startTlsNatsServer(options: TlsServerOptions = {}): Promise<TlsNatsServer> {
  const { config = "", expired = false, jetStream = false, parent, program, websocket = false, ...issue } = options;
  const authority = await createTestAuthority();
  const directory = await Deno.makeTempDir({ prefix: "nats-tls-", ...(parent === undefined ? {} : { dir: parent }) });
  const [caFile, certFile, keyFile] = [`${directory}/ca.pem`, `${directory}/cert.pem`, `${directory}/key.pem`];
  const show = async ({ cert, key }: ServerCertificate) => {
    await Deno.writeTextFile(certFile, cert);
    await Deno.writeTextFile(keyFile, key);
  };
  await Deno.writeTextFile(caFile, authority.caCert);
  await show(expired ? await authority.issueExpired() : await authority.issue(issue));
  const tls = tlsConfig({ certFile, keyFile });
  const all = [config, tls, websocket ? `websocket { listen: "127.0.0.1:-1", ${tls} }` : ""].join("\n");
  const server = await startNatsServer({
    directory: `${directory}/server`,
    jetStream,
    config: all,
    ...defined({ program }),
  });
  return {
    server,
    url: `tls://localhost:${server.port}`,
    authority,
    caFile,
    config: tls,
    directory,
    show,
    async [Symbol.asyncDispose]() {
      await server.stop();
      await Deno.remove(directory, { recursive: true });
    },
  };
}
