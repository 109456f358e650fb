/**
 * Carries the routes to one server of a test cluster. It gives the server an address before it starts, and can
 * withhold replication or cut a server off.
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
  /** Each with the names of the servers at the two ends of its route. */
  readonly #sockets = new Map<Socket, readonly string[]>();
  #cutOff: readonly string[] = [];
  readonly #isLagging: (serverName: string) => boolean;

  constructor(isLagging: (serverName: string) => boolean) {
    this.#isLagging = isLagging;
  }

  /** @returns its `host:port` */
  async listen(): Promise<string> {
    await new Promise<void>((resolve) => this.#listener.listen(0, "127.0.0.1", resolve));
    return `127.0.0.1:${(this.#listener.address() as { port: number }).port}`;
  }

  /** Ends the routes of these servers, and lets them open no new ones. It replaces the earlier list. */
  cutOff(serverNames: readonly string[]): void {
    this.#cutOff = serverNames;
    for (const [socket, names] of this.#sockets) if (this.#isCut(names)) socket.destroy();
  }

  #isCut(names: readonly string[]): boolean {
    return names.some((name) => this.#cutOff.includes(name));
  }

  #accept(near: Socket): void {
    if (this.targetPort === null) return void near.destroy();
    const far = connect(this.targetPort, "127.0.0.1");
    const names: string[] = [];
    for (const [from, to] of [[near, far], [far, near]] as const) {
      let name: string | undefined;
      this.#sockets.set(from, names);
      from.setNoDelay().setEncoding("latin1").on("error", () => {}).on("close", () => {
        this.#sockets.delete(from);
        to.destroy();
      }).on("data", (text: string) => {
        if (name === undefined) {
          name = /"server_name":"(\w+)"/.exec(text)?.[1];
          if (name !== undefined) names.push(name);
        }
        if (this.#isCut(names)) return void from.destroy();
        // Nobody subscribes to the changed subject.
        to.write(names.some(this.#isLagging) ? text.replace(REPLICATION_REGEXP, "$1LOST$2") : text, "latin1");
      });
    }
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#listener.close(resolve));
    await Promise.all(
      [...this.#sockets.keys()].map((socket) => new Promise((done) => socket.destroy().on("close", done))),
    );
    await closed;
  }
}
