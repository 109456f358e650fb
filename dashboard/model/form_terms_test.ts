import { assertEquals } from "@std/assert";
import { inFormTerms } from "./form_terms.ts";

Deno.test("a page names its own fields in place of options, and leaves commands and typed values alone", () => {
  const fields = [{ name: "tail", label: "Last lines" }, { name: "since", label: "Since" }];
  for (
    const [printed = "", shown = printed] of [
      ["lower --tail or raise --timeout", `lower "Last lines" or raise fleetctl's --timeout`],
      ["--since must be earlier", '"Since" must be earlier'],
      ["fleetctl: option '--since <time>' argument 'x' is invalid", `fleetctl: "Since" 'x' is invalid`],
      ["start it afresh: fleetctl restart d web/app --recreate"],
      ["Podman is not enabled (install.sh --podman)"],
      ["-:15: document 1: bad\n-:20: document 2: bad", "line 15: document 1: bad\nline 20: document 2: bad"],
      ["-: has no documents", "has no documents"],
      ["-:9: Device/a: is already defined in -, line 1", "line 9: Device/a: is already defined in line 1"],
      ["check the current state with 'fleetctl get' first", "check the current state on the resource's page first"],
      ["use 'fleetctl get' to see what took effect", "open the resource's page to see what took effect"],
      ['"--tail" is no container'],
    ]
  ) assertEquals(inFormTerms(printed, fields), shown);
});
