/**
 * Copies bytes between a stream and a socket or file.
 *
 * @module
 */
import { FRAME_BODY_MAX_BYTES } from "../../../contracts/support/frames.ts";
import { untilAborted } from "../../async.ts";
import { type ByteReader, writeAll } from "../../byte_io.ts";
import { type Stream, StreamEnded } from "./stream.ts";

type Socket = Pick<Deno.Conn, "read" | "write" | "closeWrite">;

/** Sends everything that `source` has, and waits until the peer has read its end. */
export async function sendAll(source: ByteReader, stream: Stream): Promise<void> {
  const buffer = new Uint8Array(FRAME_BODY_MAX_BYTES);
  while (true) {
    const count = await source.read(buffer);
    if (count === null) return await stream.finish("end");
    await stream.write("data", buffer.subarray(0, count));
  }
}

/**
 * Copies in both directions, until both have ended or the socket breaks. The caller then closes socket and stream.
 *
 * @throws {StreamEnded} if the stream is refused or cut
 */
export async function relay(socket: Socket, stream: Stream): Promise<void> {
  // A server may answer and close without reading the whole request. So a broken socket ends the relay only after the
  // peer has got what was read from that socket.
  const broken = Promise.withResolvers<void>();
  const onBroken = () => {
    broken.resolve();
    return null;
  };
  const receiveAll = async () => {
    while (true) {
      const { body, kind } = await stream.read();
      if (kind === "end") return await socket.closeWrite().catch(onBroken);
      if (kind === "data") await writeAll(socket, body).catch(onBroken);
    }
  };
  const sending = sendAll({ read: (buffer) => socket.read(buffer).catch(onBroken) }, stream);
  const receiving = Promise.race([receiveAll(), broken.promise]);
  await untilAborted(Promise.all([sending, receiving]), stream.ended).catch((error) => {
    if (!(error instanceof StreamEnded && error.reason === "Closed")) throw error;
  });
}
