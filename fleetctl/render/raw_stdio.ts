/**
 * The standard streams as bytes, for a command that passes them on to a device.
 *
 * @module
 */
import type { TerminalSize } from "../../contracts/support/documents.ts";
import type { ByteReader } from "../../lib/byte_io.ts";

export interface RawStdio {
  readonly stdin: ByteReader & { isTerminal(): boolean; setRaw(isRaw: boolean): void };
  readonly stdout: { write(bytes: Uint8Array): Promise<number> };
  readonly stderr: RawStdio["stdout"];
  size(): TerminalSize;
  /** Calls the listener whenever the terminal's size changes, until the result is disposed. */
  onResize(listener: () => void): Disposable;
}

export const processStdio: RawStdio = {
  stdin: Deno.stdin,
  stdout: Deno.stdout,
  stderr: Deno.stderr,
  size() {
    try {
      return Deno.consoleSize();
    } catch {
      // None of the standard streams is a terminal.
      return { columns: 80, rows: 24 };
    }
  },
  onResize(listener) {
    Deno.addSignalListener("SIGWINCH", listener);
    return { [Symbol.dispose]: () => Deno.removeSignalListener("SIGWINCH", listener) };
  },
};

/** Makes the terminal pass on every key, even Ctrl-C, without an echo. Disposing of the result restores the terminal. */
export function enterRawMode({ stdin }: RawStdio): Disposable {
  stdin.setRaw(true);
  return {
    [Symbol.dispose]() {
      // A terminal whose window was closed can no longer be set.
      if (stdin.isTerminal()) stdin.setRaw(false);
    },
  };
}
