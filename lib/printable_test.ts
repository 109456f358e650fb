import { assertEquals } from "@std/assert";
import { printable, printableJson, printableJsonLine, redactedJson } from "./printable.ts";

Deno.test("printable() leaves letters of every script alone", () => {
  assertEquals(printable("Zürich 東京 – ok…"), "Zürich 東京 – ok…");
});

Deno.test("printable() escapes control characters, bidi marks and lone surrogates", () => {
  assertEquals(printable("\u001b[2J\u009b31m\r\n\t\u202e\u007f"), "\\u001b[2J\\u009b31m\\u000d\\n\\t\\u202e\\u007f");
  assertEquals(printable("\ud800"), "\\ud800");
  assertEquals(printable("😀"), "😀");
});

Deno.test("printableJson() keeps the value, and has no control characters except its own newlines", () => {
  const value = { a: "\u009b31m\u001b\n", "k\u202e": ["\u2028", 1] };
  assertEquals(JSON.parse(printableJson(value)), value);
  // deno-lint-ignore no-control-regex -- what must not be there
  assertEquals(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u202e\u2028]/.test(printableJson(value)), false);
  assertEquals(JSON.parse(printableJsonLine(value)), value);
  assertEquals(printableJsonLine(value).indexOf("\n"), printableJsonLine(value).length - 1);
});

Deno.test("printable() hides the login and the query of every URL, and keeps the sentence around it", () => {
  for (
    const [text, shown] of [
      ["https://h/a?X-Amz-Signature=5ec&b=(1)x", "https://h/a?[redacted]"],
      ["Cannot fetch https://h/a?sig=5ec: refused", "Cannot fetch https://h/a?[redacted]: refused"],
      ["for url (https://h/a?sig=5ec).", "for url (https://h/a?[redacted])."],
      ['{"url":"https://h/a?sig=5ec","n":1}', '{"url":"https://h/a?[redacted]","n":1}'],
      ["nats://u:5ec@a,tls://u:p@5ec@b", "nats://[redacted]@a,tls://[redacted]@b"],
      ["https://u:5ec@h/a?5ec", "https://[redacted]@h/a?[redacted]"],
      ["https://h?user=a@b&sig=5ec", "https://[redacted]?[redacted]"],
      ["https://h/a?sig=5ec\nnext", "https://h/a?[redacted]\\nnext"],
    ] as const
  ) {
    assertEquals(printable(text), shown);
    if (!text.includes("\n")) assertEquals(printable(shown), shown);
  }
  for (const text of ["oci://h/a@sha256:00", "Is it https://h/a?", "why? a@b"]) assertEquals(printable(text), text);
});

Deno.test("JSON keeps a signed URL whole unless it is redacted first", () => {
  const value = { why: ["https://h/a?sig=5ec", 1] };
  assertEquals(JSON.parse(printableJson(value)), value);
  assertEquals(redactedJson(value), { why: ["https://h/a?[redacted]", 1] });
});
