import { assertEquals, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import {
  bodyError,
  busyPauseMs,
  fetchError,
  isRetryable,
  requestError,
  retryAfterMs,
  shownUrl,
} from "./fetch_error.ts";

const PLACE = { shownUrl: "https://host/agent" };

/** An error as the runtime throws it. */
function foreign(detail: string): Error {
  const url = "https://host/tls-certificate expired-dns error";
  return new TypeError("fetch failed", {
    cause: new Error(`error sending request for url (${url}): client error (Connect): ${detail}`),
  });
}

Deno.test("shownUrl() omits the parts that may hold a secret", () => {
  assertEquals(shownUrl("https://host:1/agent?signature=x#y"), "https://host:1/agent");
  assertEquals(shownUrl("https://host/agent#y?z"), "https://host/agent");
});

Deno.test("requestError() classifies by the runtime's message, not by the URL", () => {
  const cases: readonly (readonly [string, string])[] = [
    ["invalid peer certificate: UnknownIssuer", "E_FETCH_TLS"],
    ["invalid peer certificate: certificate expired: verification time 1", "E_FETCH_TLS"],
    ["invalid peer certificate: certificate not valid yet: verification time 1", "E_FETCH_TLS"],
    ['invalid peer certificate: certificate not valid for name "x"', "E_FETCH_TLS"],
    ["invalid peer certificate: CaUsedAsEndEntity", "E_FETCH_TLS"],
    ["invalid peer certificate: BadSignature", "E_FETCH_TLS"],
    ["tls handshake eof", "E_FETCH_TLS"],
    ["received corrupt message of type InvalidContentType", "E_FETCH_TLS"],
    ["dns error: failed to lookup address information", "E_FETCH_DNS"],
    ["tcp connect error: Connection refused (os error 111)", "E_FETCH_CONNECT"],
    ["tcp connect error: Network is unreachable (os error 101)", "E_FETCH_CONNECT"],
    ["something new", "E_FETCH_CONNECT"],
  ];
  for (const [detail, code] of cases) {
    const error = requestError(PLACE, foreign(detail));
    assertEquals([error.code, error.failureClass, isRetryable(error)], [code, "environment", true], detail);
    assertStringIncludes(error.message, "Cannot fetch https://host/agent: ");
  }
});

Deno.test("requestError() blames the release for a blocked port", () => {
  const error = requestError(PLACE, new TypeError("Fetch failed: Requests to port 6000 are blocked"));
  assertEquals([error.code, error.failureClass], ["E_FETCH_URL", "policy"]);
});

Deno.test("already typed errors pass through unchanged", () => {
  const typed = new FleetError("x", { code: "E_X" });
  assertEquals(requestError(PLACE, typed), typed);
  assertEquals(bodyError(PLACE, 1, 2, typed), typed);
});

Deno.test("bodyError() reports how many bytes arrived", () => {
  assertStringIncludes(bodyError(PLACE, 5, 10, undefined).message, "after 5 of 10 bytes");
  assertStringIncludes(bodyError(PLACE, 5, undefined, undefined).message, "after 5 bytes");
  assertEquals(fetchError(PLACE, "E_FETCH_RANGE", "x", "policy").retry, "permanent");
});

Deno.test("isRetryable() is true for transient environment faults", () => {
  const environment = (code: string) => fetchError(PLACE, code, "x", "environment");
  for (const code of ["E_FETCH_CONNECT", "E_FETCH_DNS", "E_FETCH_TRUNCATED", "E_FETCH_TIMEOUT", "E_FETCH_STATUS"]) {
    assertEquals(isRetryable(environment(code)), true, code);
    assertEquals(isRetryable(fetchError(PLACE, code, "x", "policy")), false, code);
  }
  for (const code of ["E_FETCH_RANGE", "E_FETCH_CANCELED", "E_FETCH_CA_FILE"]) {
    assertEquals(isRetryable(environment(code)), false, code);
  }
  assertEquals(isRetryable(new TypeError("x")), false);
});

Deno.test("Retry-After is read as seconds, or as a date on the server's own clock", () => {
  const date = "Wed, 21 Oct 2015 07:28:00 GMT";
  const cases: readonly (readonly [Record<string, string>, number | undefined])[] = [
    [{ "retry-after": "0" }, 0],
    [{ "retry-after": " 120 " }, 120_000],
    [{ "retry-after": "Wed, 21 Oct 2015 07:29:30 GMT", date }, 90_000],
    [{ "retry-after": "Wed, 21 Oct 2015 07:27:00 GMT", date }, 0],
    [{ "retry-after": date }, undefined],
    [{ "retry-after": "soon", date }, undefined],
    [{ "retry-after": "-1", date }, undefined],
    [{ date }, undefined],
  ];
  for (const [headers, expected] of cases) {
    assertEquals(retryAfterMs(new Headers(headers)), expected, JSON.stringify(headers));
  }
});

Deno.test("a retry waits 1 to 1.5 times Retry-After, within the remaining time", () => {
  const pause = (askedMs: number | undefined, leftMs: number, failures: number, random: number) =>
    busyPauseMs(askedMs, leftMs, failures, { minMs: 500, maxMs: 15_000, random: () => random });
  assertEquals([0, 0.5, 0.999].map((random) => pause(60_000, 300_000, 0, random)), [60_000, 75_000, 89_970]);
  assertEquals([0, 3, 9].map((failures) => pause(2_000, 300_000, failures, 0.5)), [2_500, 6_000, 9_500]);
  assertEquals([0, 9].map((failures) => pause(undefined, 300_000, failures, 0.5)), [250, 7_500]);
  assertEquals(pause(60_000, 70_000, 0, 0.5), 65_000, "the last try is within the time");
  assertEquals([60_500, 60_499].map((leftMs) => pause(60_000, leftMs, 0, 0)), [60_000, undefined]);
});
