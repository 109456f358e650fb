import { assertEquals } from "@std/assert";
import { pure } from "../testing/pure.ts";
import { isInRange, isLoopbackHost } from "./ip_ranges.ts";

pure("isInRange() includes both ends of a range, and nothing beyond them", () => {
  const ipv4 = ["10.1.1.255", "10.1.2.0", "10.1.3.255", "10.1.4.0"];
  assertEquals(ipv4.map((address) => isInRange(address, "10.1.2.7/23")), [false, true, true, false]);
  const ipv6 = ["2001:db8::f", "2001:db8::10", "2001:db8::1f", "2001:db8::20"];
  assertEquals(ipv6.map((address) => isInRange(address, "2001:db8:0::17/124")), [false, true, true, false]);
  assertEquals([isInRange("10.1.2.3", "0.0.0.0/0"), isInRange("2001:db8::1", "::/0")], [true, true]);
});

pure("isInRange() takes a missing or overlong prefix for one address", () => {
  for (const range of ["10.1.2.3", "10.1.2.3/32", "10.1.2.3/33", "10.1.2.3/999"]) {
    assertEquals([isInRange("10.1.2.3", range), isInRange("10.1.2.2", range)], [true, false], range);
  }
});

pure("isInRange() is false for malformed text, and across address families", () => {
  const cases = [
    ...["", "10.0.0.0/", "10.0.0.0/-8", "010.0.0.0/8", "10/8", "::/0"].map((range) => ["10.1.2.3", range] as const),
    ["site.example", "site.example"],
    ["::ffff:10.1.2.3", "10.0.0.0/8"],
    ["fe80::1", "fe80::%eth0/64"],
    ["fe80::1%eth0", "fe80::/64"],
  ] as const;
  assertEquals(cases.filter(([address, range]) => isInRange(address, range)), []);
});

pure("isLoopbackHost() accepts localhost and loopback addresses, and no name that looks like one", () => {
  assertEquals(["localhost", "127.0.0.1", "127.255.0.9", "::1", "[::1]"].filter((host) => !isLoopbackHost(host)), []);
  const others = ["", "128.0.0.1", "0.0.0.0", "[::]", "::2", "127.0.0.1.example", "localhost.example", "a.localhost"];
  assertEquals(others.filter(isLoopbackHost), []);
});
