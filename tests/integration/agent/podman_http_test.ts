import { assertEquals } from "@std/assert";
import { PodmanHttp } from "../../../agent/podman/api/podman_http.ts";

const LINE_MAX = 8;

/** An engine that answers with a text in pieces of so many bytes. */
async function linesOf(text: string, pieceBytes: number): Promise<string[]> {
  const directory = await Deno.makeTempDir();
  const bytes = new TextEncoder().encode(text);
  const server = Deno.serve({ path: `${directory}/podman.sock`, onListen: () => {} }, () => {
    let sent = 0;
    return new Response(
      new ReadableStream({
        pull(stream) {
          if (sent >= bytes.length) return stream.close();
          stream.enqueue(bytes.subarray(sent, sent + pieceBytes));
          sent += pieceBytes;
        },
      }),
    );
  });
  try {
    const lines: string[] = [];
    const http = new PodmanHttp(`${directory}/podman.sock`);
    await http.lines({ what: "pull x", method: "POST", path: "/x" }, (line) => lines.push(line), LINE_MAX);
    return lines;
  } finally {
    await server.shutdown();
    await Deno.remove(directory, { recursive: true });
  }
}

Deno.test("lines() yields whole lines from any chunking, and truncates overlong ones", async () => {
  const expected = ["1234567", "12345678", "12345678", "", "é", "last"];
  const text = "1234567\n12345678\n123456789 and more\n\né\nlast";
  for (const pieceBytes of [1, 3, 1_000]) assertEquals(await linesOf(text, pieceBytes), expected, `${pieceBytes}`);
  assertEquals(await linesOf("ended\n", 1), ["ended"]);
});
