import { assertEquals } from "@std/assert";
import { BUILD_FORM, BUILD_VERSION } from "./build_info.ts";
import { deviceInfo } from "../devices/device.ts";
import { info } from "../../testing/samples/fleet_documents.ts";

Deno.test({
  name: "the source tree's build info has a valid version and form",
  permissions: "none",
  fn() {
    const { agentVersion, form } = deviceInfo({ ...info, agentVersion: BUILD_VERSION, form: BUILD_FORM }, "");
    assertEquals([agentVersion, form], ["0.0.0-unbuilt", "source"]);
  },
});
