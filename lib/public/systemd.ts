/**
 * Deno only, with `--unstable-net`: both ends of sd_notify(3). On Node, only encoding and decoding work.
 *
 * @module
 */
export { decodeNotification, encodeNotification, type Notification } from "../systemd/notification.ts";
export {
  createNotifier,
  listenNotifications,
  type Notifier,
  notifierFromEnvironment,
  type NotifierOptions,
  type NotifyReceiver,
  type NotifyReceiverOptions,
  silentNotifier,
} from "../systemd/notify.ts";
