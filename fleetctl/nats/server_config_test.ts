import { assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { plan, PLAN_DEFAULTS } from "./plan.ts";
import { serverConfig, type ServerSecrets } from "./server_config.ts";

const SECRETS: ServerSecrets = {
  passwords: { operator: "o", callout: "c", dashboard: "d", system: "s" },
  registry: undefined,
  evictor: undefined,
  admins: [],
  devices: [],
  callout: { issuer: "", xkey: "" },
};

function firstServerOf(...host: string[]) {
  return serverConfig(plan({ ...PLAN_DEFAULTS, host, targetDir: "/control" }, ""), SECRETS, 0);
}

pure("a server of a cluster accepts only peers with a certificate from the cluster's own CA", () => {
  // Routes have no password, and a peer sees every account's messages.
  const tls = firstServerOf("a.example", "b.example", "c.example").cluster?.tls;
  assertEquals([tls?.verify, tls?.ca_file], [true, "/control/nats-1/node-ca.pem"]);
});

pure("a single server does not listen for peers", () => {
  assertEquals(firstServerOf("a.example").cluster, undefined);
});
