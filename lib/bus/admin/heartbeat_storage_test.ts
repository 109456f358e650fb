import { assertEquals, assertRejects } from "@std/assert";
import { moveHeartbeats } from "./heartbeat_storage.ts";

Deno.test("the heartbeat bucket returns to memory if the servers have no room for it on disk", async () => {
  const config = { storage: "memory", num_replicas: 1 };
  let stored: unknown = config;
  const apiCall = (subject: string, body: { storage?: string } | null) => {
    if (body?.storage === "file") return Promise.reject(new Error("insufficient storage resources available"));
    if (!subject.includes(".INFO.")) stored = body;
    return Promise.resolve({ config: stored });
  };
  await assertRejects(() => moveHeartbeats({ apiCall }, "file"), Error, "insufficient storage");
  assertEquals(stored, config);
});
