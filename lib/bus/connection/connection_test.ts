import { assertEquals, assertGreater } from "@std/assert";
import { deviceAnswerMs } from "./connection.ts";
import { NATS_REQUEST_TIMEOUT_MS } from "../nats_settings.ts";
import { RECONNECT_SPREAD_MAX_MS } from "./reconnect_pace.ts";

Deno.test("a device does not ask a single server again while the rest of its fleet is still reconnecting", () => {
  assertGreater(deviceAnswerMs(NATS_REQUEST_TIMEOUT_MS, { jetstream: true }), RECONNECT_SPREAD_MAX_MS);
});

Deno.test("a device asks again after the usual timeout where another server may have to answer", () => {
  for (const info of [{ jetstream: true, cluster: "fleet" }, { jetstream: false }, undefined]) {
    assertEquals(deviceAnswerMs(NATS_REQUEST_TIMEOUT_MS, info), NATS_REQUEST_TIMEOUT_MS);
  }
});
