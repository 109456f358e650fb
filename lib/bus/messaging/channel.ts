/**
 * Exchanges plain NATS messages with one peer, across reconnects.
 *
 * @module
 */
import type { Channel, ChannelListener, ChannelRoutes } from "../port.ts";
import type { BusCore } from "./bus_core.ts";
import { LastingSubscription } from "./lasting_subscription.ts";

export function openChannel(core: BusCore, { incoming, outgoing }: ChannelRoutes, listener: ChannelListener): Channel {
  const subscription = new LastingSubscription(core, {
    subject: incoming.subject,
    // A denied subscription needs no report of its own, because the listener notices that its peer is silent.
    onDenied: () => {},
    onMessage({ data, reply = "", subject }) {
      // Any device or viewer can make a JetStream consumer deliver to this subscription. Such a message keeps the
      // subject under which it was stored, and its sender cannot choose its reply subject.
      if (subject === incoming.subject && reply === incoming.reply) listener.onMessage(data);
    },
  });
  const unlisten = core.onStatus(({ kind }) => kind === "connected" && listener.onReconnected());
  return {
    send(data) {
      if (!core.connected) return;
      // A metered link at rest is found dead only after three minutes, and the peer gives up sooner.
      core.expectAnswer();
      core.connection.publish(outgoing.subject, data, { reply: outgoing.reply });
    },
    [Symbol.dispose]() {
      unlisten();
      subscription[Symbol.dispose]();
    },
  };
}
