import { assertEquals } from "@std/assert";
import { pure } from "../../../testing/pure.ts";
import { loginHeaders } from "./registry_login.ts";

pure("a login reaches Podman as UTF-8 in base64url, with padding", () => {
  assertEquals(loginHeaders({ user: "ci", password: "é???>>>!" }), {
    "x-registry-auth": "eyJ1c2VybmFtZSI6ImNpIiwicGFzc3dvcmQiOiLDqT8_Pz4-PiEifQ==",
  });
});
