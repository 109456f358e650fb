/**
 * Digest of a document: ours over its canonical JSON, theirs over the JSON of the runtime, which is another one for
 * every order of the members.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { attempt, statusRolledBack } from "../../testing/samples/upgrade_documents.ts";
import { compare } from "../measure/comparison.ts";

const SAMPLES = { attempt, status: statusRolledBack };
/** Keeps what is computed alive. */
let characters = 0;

for (const [name, document] of Object.entries(SAMPLES)) {
  compare({
    group: `canonical-digest-${name}`,
    ours: {
      runSync: () => {
        characters += canonicalDigest(document).length;
      },
    },
    theirs: {
      json: {
        runSync: () => {
          characters += createHash("sha256").update(JSON.stringify(document)).digest("hex").length;
        },
      },
    },
  });
}
