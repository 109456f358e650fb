/**
 * Carries the routes to one server of a test cluster. It gives the server an address before it starts, and can
 * withhold replication.
 *
 * @module
 */
import { connect, createServer, type Socket } from "node:net";

/** The subject of a Raft entry or vote request of a stream. The cluster's own group is named differently. */
const REPLICATION_REGEXP = /(MSG (?:\S+ )?)\$NRG(\.(?:AE|V)\.S-)/g;

export class RouteRelay {
  /** The server's own port for routes; null while it is down. */
  targetPort: number | null = null;
  readonly #listener = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();
  readonly #isLagging: (serverName: string) => boolean;

  constructor(isLagging: (serverName: string) => boolean) {
    this.#isLagging = isLagging;
  }

  /** @returns its `host:port` */
  async listen(): Promise<string> {
    await new Promise<void>((resolve) => this.#listener.listen(0, "127.0.0.1", resolve));
    return `127.0.0.1:${(this.#listener.address() as { port: number }).port}`;
  }

  #accept(near: Socket): void {
    if (this.targetPort === null) return void near.destroy();
    const far = connect(this.targetPort, "127.0.0.1");
    const names: string[] = [];
    for (const [from, to] of [[near, far], [far, near]] as const) {
      let name: string | undefined;
      this.#sockets.add(from);
      from.setNoDelay().setEncoding("latin1").on("error", () => {}).on("close", () => {
        this.#sockets.delete(from);
        to.destroy();
      }).on("data", (text: string) => {
        if (name === undefined) {
          name = /"server_name":"(\w+)"/.exec(text)?.[1];
          if (name !== undefined) names.push(name);
        }
        // Nobody subscribes to the changed subject.
        to.write(names.some(this.#isLagging) ? text.replace(REPLICATION_REGEXP, "$1LOST$2") : text, "latin1");
      });
    }
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#listener.close(resolve));
    await Promise.all([...this.#sockets].map((socket) => new Promise((done) => socket.destroy().on("close", done))));
    await closed;
  }
}
