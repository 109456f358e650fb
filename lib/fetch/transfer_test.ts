import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/errors.ts";
import { type BodyPlan, type BodyRequest, planBody } from "./transfer.ts";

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

Deno.test("planBody() takes a length at the limit and refuses one above it before the body", () => {
  const at = (length: number) => plan({}, 200, { "content-length": `${length}` }).totalBytes;
  assertEquals(at(MAX_BYTES - 1), MAX_BYTES - 1);
  assertEquals(at(MAX_BYTES), MAX_BYTES);
  assertEquals(refusal({}, 200, { "content-length": `${MAX_BYTES + 1}` }), "E_FETCH_TOO_LARGE policy");
});

Deno.test("planBody() leaves a missing or invalid length to the counting, and knows whether there is an end", () => {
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

Deno.test("planBody() reports a wrong release from a server in trouble by the status", () => {
  for (const status of [201, 204, 206, 300, 304, 400, 401, 403, 404, 410, 416, 451]) {
    assertEquals(refusal({}, status), "E_FETCH_STATUS policy");
  }
  for (const status of [407, 408, 425, 429, 500, 502, 503, 504, 599]) {
    assertEquals(refusal({}, status), "E_FETCH_STATUS environment");
  }
});

Deno.test("planBody() remembers an encoding, which refuses nothing", () => {
  for (const encoding of ["gzip", "aws-chunked", "utf-8", "identity, gzip"]) {
    assertEquals(plan({}, 200, { "content-encoding": encoding }).encoding, encoding);
  }
  assertEquals(plan({}, 200, { "content-encoding": "Identity" }).encoding, undefined);
  const long = { "content-encoding": "gzip", "content-length": `${MAX_BYTES + 1}` };
  assertEquals(refusal({}, 200, long), "E_FETCH_ENCODING policy");
});

Deno.test("planBody() blames nobody's release for a web page with the wrong length", () => {
  const html = { "content-type": "text/html; charset=utf-8" };
  assertEquals(plan({}, 200, html).isPage, true);
  assertEquals(plan({}, 200, { "content-type": "text/plain" }).isPage, false);
  assertEquals(refusal({}, 200, { ...html, "content-length": "2000" }), "E_FETCH_PAGE environment");
  assertEquals(refusal(REST, 200, { ...html, "content-length": "9" }), "E_FETCH_PAGE environment");
});

Deno.test("planBody() takes the rest of an artifact from where it was asked for only, whatever its tag is", () => {
  const headers = { "content-range": "bytes 10-99/100", "content-length": "90", etag: '"v1"' };
  const expected = { skipBytes: 0, totalBytes: 100, hasEnd: true, encoding: undefined, isPage: false };
  assertEquals(plan(REST, 206, headers), expected);
  assertEquals(plan(REST, 206, { "content-range": "bytes 10-99/*" }).totalBytes, undefined);
  assertEquals(refusal(REST, 206), "E_FETCH_RANGE environment");
  assertEquals(refusal(REST, 206, { "content-range": "bytes 0-99/100" }), "E_FETCH_RANGE environment");
  assertEquals(refusal(REST, 206, { "content-range": `bytes 10-2000/${MAX_BYTES + 1}` }), "E_FETCH_TOO_LARGE policy");
});

Deno.test("planBody() reports a server that gives no part from one that gives nothing now", () => {
  for (const status of [400, 403, 404, 416, 500, 501, 502]) {
    assertEquals(refusal(REST, status), "E_FETCH_RANGE environment");
  }
  for (const status of [408, 429, 503, 504]) assertEquals(refusal(REST, status), "E_FETCH_STATUS environment");
});

Deno.test("planBody() skips what is there when the server sends the artifact whole", () => {
  for (const isRange of [false, true]) {
    assertEquals(plan({ ...REST, isRange }, 200, { "content-length": "100" }).skipBytes, 10);
    assertEquals(refusal({ ...REST, isRange }, 200, { "content-length": "9" }), "E_FETCH_RANGE environment");
  }
});
