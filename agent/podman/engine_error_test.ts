import { assertEquals, assertInstanceOf, assertMatch } from "@std/assert";
import { pullFailure, refusalOf, UnmappedOwnerError } from "./engine_error.ts";
import { PODMAN_ANSWER_MAX_BYTES } from "./api/podman_http.ts";

const codeOf = (text: string) => refusalOf("create web.app", 500, text).code;

Deno.test("refusalOf() classifies Podman's messages, in order of precedence", () => {
  const cases = {
    E_ENGINE_NAME_TAKEN: [
      'creating container storage: the container name "web.app" is already in use by 3f. You have to remove it',
      "container already exists",
    ],
    E_ENGINE_NO_IMAGE: ["no such image", "x: image not known", "unable to find a name and tag match in image"],
    E_ENGINE_NO_CONTAINER: ['no container with name or ID "x" found: no such container'],
    E_ENGINE_REFUSED: ["", "bind: address already in use", "already in use is no name", "the image is there"],
  };
  for (const [code, texts] of Object.entries(cases)) for (const text of texts) assertEquals(codeOf(text), code, text);
});

Deno.test("refusalOf() tells a refusal without a reason from a success of the wrong kind", () => {
  assertEquals([500, 200].map((status) => refusalOf("check out data", status, "").message), [
    "Cannot check out data: Podman refused with HTTP status 500, and gave no reason",
    "Cannot check out data: unexpected response from Podman (HTTP status 200); " +
    "the agent may not support this version of Podman",
  ]);
});

Deno.test("refusalOf() reads the longest answer in linear time", () => {
  // Each of these words could begin a match whose end never comes.
  for (const word of ["name ", "unable to find "]) {
    assertEquals(codeOf(word.repeat(PODMAN_ANSWER_MAX_BYTES / word.length)), "E_ENGINE_REFUSED");
  }
});

Deno.test("pullFailure() names the file with a high owner and the cure, however long the path is", () => {
  for (const path of ["/app/(shop)/a.js", `/app/(shop)/${"a/".repeat(1_000)}`]) {
    const text = "processing tar file(potentially insufficient UIDs or GIDs available in user namespace " +
      `(requested 70000:20 for ${path}): Check /etc/subuid and /etc/subgid): exit status 1`;
    const error = pullFailure("r.example/app:1", text, true);
    assertInstanceOf(error, UnmappedOwnerError);
    assertMatch(error.message, /: \/app\/\(shop\)\/a.* has the owner 70000:20, .* chown .* retry the deployment$/);
  }
});
