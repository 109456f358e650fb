/**
 * The NATS subjects on which the reader of a stream replies to the server's flow control messages.
 *
 * @module
 */

/**
 * Returns both forms of a stream's flow control subject. The longer form has the JetStream domain and a hash of the
 * account before the stream. nats-server 2.14 added it behind the flag `js_ack_fc_v2`, and will make it the default.
 */
export function flowControlSubjects(stream: string): string[] {
  return [`$JS.FC.${stream}.*.*`, `$JS.FC.*.*.${stream}.*.*`];
}
