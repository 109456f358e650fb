import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { openFetchRun } from "../http/fetch_run.ts";
import { type BodyPlan, type BodyRequest, planBody, transfer } from "./transfer.ts";

const MAX_BYTES = 1_000;
const REST = { offsetBytes: 10, isRange: true };

function plan(some: Partial<BodyRequest>, status: number, headers: Record<string, string>): BodyPlan {
  const asked = { shownUrl: "https://host/agent", maxBytes: MAX_BYTES, offsetBytes: 0, isRange: false, ...some };
  return planBody(asked, status, new Headers(headers));
}

function refusal(some: Partial<BodyRequest>, status: number, headers: Record<string, string> = {}): string {
  const error = assertThrows(() => plan(some, status, headers), FleetError);
  assertEquals(error.retry, error.failureClass === "environment" ? "transient" : "permanent");
  return `${error.code} ${error.failureClass}`;
}

Deno.test("planBody() accepts a length at the limit, and rejects a larger one before the body", () => {
  const at = (length: number) => plan({}, 200, { "content-length": `${length}` }).totalBytes;
  assertEquals(at(MAX_BYTES - 1), MAX_BYTES - 1);
  assertEquals(at(MAX_BYTES), MAX_BYTES);
  assertEquals(refusal({}, 200, { "content-length": `${MAX_BYTES + 1}` }), "E_FETCH_TOO_LARGE policy");
});

Deno.test("planBody() counts bytes if the length is missing or invalid, and knows if an end is marked", () => {
  for (const headers of [{}, { "content-length": "-1" }, { "content-length": "many" }]) {
    const { totalBytes, hasEnd } = plan({}, 200, headers);
    assertEquals([totalBytes, hasEnd], [undefined, false]);
  }
  assertEquals(plan({}, 200, { "content-length": "5" }).hasEnd, true);
  assertEquals(plan({}, 200, { "transfer-encoding": "chunked" }).hasEnd, true);
});

Deno.test("planBody() refuses every redirect", () => {
  for (const status of [301, 302, 303, 307, 308]) {
    assertEquals(refusal({}, status, { location: "https://host/other" }), "E_FETCH_REDIRECT policy");
  }
});

Deno.test("planBody() tells a wrong release from a failing server by the status code", () => {
  for (const status of [201, 204, 206, 300, 304, 400, 401, 403, 404, 410, 416, 451]) {
    assertEquals(refusal({}, status), "E_FETCH_STATUS policy");
  }
  for (const status of [407, 408, 425, 429, 500, 502, 503, 504, 599]) {
    assertEquals(refusal({}, status), "E_FETCH_STATUS environment");
  }
});

Deno.test("planBody() records an encoding without rejecting it", () => {
  for (const encoding of ["gzip", "aws-chunked", "utf-8", "identity, gzip"]) {
    assertEquals(plan({}, 200, { "content-encoding": encoding }).encoding, encoding);
  }
  assertEquals(plan({}, 200, { "content-encoding": "Identity" }).encoding, undefined);
  const long = { "content-encoding": "gzip", "content-length": `${MAX_BYTES + 1}` };
  assertEquals(refusal({}, 200, long), "E_FETCH_ENCODING policy");
});

Deno.test("planBody() does not blame the release for a web page of the wrong length", () => {
  const html = { "content-type": "text/html; charset=utf-8" };
  assertEquals(plan({}, 200, html).isPage, true);
  assertEquals(plan({}, 200, { "content-type": "text/plain" }).isPage, false);
  assertEquals(refusal({}, 200, { ...html, "content-length": "2000" }), "E_FETCH_PAGE environment");
  assertEquals(refusal(REST, 200, { ...html, "content-length": "9" }), "E_FETCH_PAGE environment");
});

Deno.test("planBody() accepts a partial response only at the requested offset, whatever its ETag", () => {
  const headers = { "content-range": "bytes 10-99/100", "content-length": "90", etag: '"v1"' };
  const expected = { skipBytes: 0, totalBytes: 100, hasEnd: true, encoding: undefined, isPage: false };
  assertEquals(plan(REST, 206, headers), expected);
  assertEquals(plan(REST, 206, { "content-range": "bytes 10-99/*" }).totalBytes, undefined);
  assertEquals(refusal(REST, 206), "E_FETCH_RANGE environment");
  assertEquals(refusal(REST, 206, { "content-range": "bytes 0-99/100" }), "E_FETCH_RANGE environment");
  assertEquals(refusal(REST, 206, { "content-range": `bytes 10-2000/${MAX_BYTES + 1}` }), "E_FETCH_TOO_LARGE policy");
});

Deno.test("planBody() tells a server that refuses ranges from one that is unavailable", () => {
  for (const status of [400, 403, 404, 416]) {
    assertEquals(refusal(REST, status), "E_FETCH_RANGE environment");
  }
  for (const status of [408, 429, 500, 502, 503, 504]) {
    assertEquals(refusal(REST, status), "E_FETCH_STATUS environment");
  }
});

Deno.test("planBody() skips the bytes it already has when the server sends the whole artifact", () => {
  for (const isRange of [false, true]) {
    assertEquals(plan({ ...REST, isRange }, 200, { "content-length": "100" }).skipBytes, 10);
    assertEquals(refusal({ ...REST, isRange }, 200, { "content-length": "9" }), "E_FETCH_RANGE environment");
  }
});

Deno.test("a body without a length that always stalls at the same offset is not taken for the whole file", async () => {
  const bounds = { stallTimeoutMs: 1, resumeMinMs: 1, resumeMaxMs: 1 };
  using run = openFetchRun({ shownUrl: "https://host/agent" }, { bounds }, new AbortController().signal);
  const send = async () =>
    new Response(new ReadableStream({ type: "bytes", start: (stream) => stream.enqueue(Uint8Array.of(0x7f)) }));
  const chunks = transfer({ run, maxBytes: 100, offsetBytes: 0, isWhole: undefined, send });
  await assertRejects(() => Array.fromAsync(chunks), Error, "no data within 1 ms");
});
