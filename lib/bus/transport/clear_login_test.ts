import { assertEquals } from "@std/assert";
import { isLoopbackAddress } from "./clear_login.ts";

Deno.test("isLoopbackAddress() recognizes the machine's own addresses", () => {
  for (const address of ["127.0.0.1", "127.255.255.254", "::1", "::ffff:127.0.0.1"]) {
    assertEquals(isLoopbackAddress(address), true);
  }
  for (const address of ["192.0.2.1", "10.127.0.0", "::", "::2", "fe80::1", "1127.0.0.1", "127.example"]) {
    assertEquals(isLoopbackAddress(address), false, address);
  }
});
