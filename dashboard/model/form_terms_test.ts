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
      ['"--tail" is no container'],
    ]
  ) assertEquals(inFormTerms(printed, fields), shown);
});
