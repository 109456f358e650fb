import { assertEquals } from "@std/assert";
import { silentLogger } from "../lib/log.ts";
import { MemoryFleet } from "../testing/fleetctl/memory_fleet.ts";
import { Dashboard } from "./server.ts";

Deno.test("an error page polls, unless that would submit a form again", async () => {
  const fleet = await MemoryFleet.open();
  const fail = () => Promise.reject(new Error("Cannot read it"));
  fleet.access.store.get = fail;
  const manifests = { subjectsOf: () => [], textOf: () => "" };
  const personal = { key: "sample", canAct: true, canSupport: true, run: fail, manifests };
  await using dashboard = new Dashboard({ host: "127.0.0.1", port: 0, fleetName: "lab", personal, log: silentLogger });
  const stop = new AbortController();
  const showing = dashboard.show(fleet.access, stop.signal);
  try {
    const origin = `http://127.0.0.1:${dashboard.port}`;
    const entry = await fetch(`${origin}/?key=sample`, { redirect: "manual" });
    await entry.body?.cancel();
    const url = `${origin}${entry.headers.get("location")}actions/label-device/till`;
    const headers = { cookie: entry.headers.get("set-cookie") ?? "", "sec-fetch-site": "same-origin" };
    for (const [method, polls] of [["GET", true], ["POST", false]] as const) {
      const response = await fetch(url, { method, headers });
      assertEquals([response.status, (await response.text()).includes("data-poll-ms")], [500, polls], method);
    }
  } finally {
    stop.abort();
    await showing;
  }
});
