import { assertEquals } from "@std/assert";
import { parseLine } from "../testing/fleetctl/memory_fleetctl.ts";

Deno.test("a mistyped command or option is never answered with a destructive one", async () => {
  const suggestions = {
    "device revive d1": undefined,
    "device rename d1": undefined,
    "device restart d1": undefined,
    "device remove d1": undefined,
    "device replay d1": undefined,
    "token remove 3fa85f64": undefined,
    "secret deplete a": undefined,
    "delet device d1": undefined,
    "nats restart": undefined,
    "import -f a --prun": undefined,
    "nats move --withdrew": undefined,
    // As close to revoke.
    "device nrevoke d1": "unrevoke",
    "device hodl d1": "hold",
    "aply": "apply",
  };
  for (const [line, suggested] of Object.entries(suggestions)) {
    const { kind, text } = await parseLine(line);
    assertEquals([kind, /Did you mean (.+)\?/.exec(text)?.[1]], ["usage", suggested], line);
  }
});
