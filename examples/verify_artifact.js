// Checks an artifact's size and digest, as a device would: verify_artifact.js FILE SHA256
// deno-lint-ignore-file no-console
import process from "node:process";
import { ARTIFACT_MAX_BYTES } from "@nationtech/harmony-fleet/contracts";
import { digestFile } from "@nationtech/harmony-fleet/digest";
import { osFileSystem } from "@nationtech/harmony-fleet/durable";

const [path, expected] = process.argv.slice(2);
const digest = await digestFile(osFileSystem, path, { maxBytes: ARTIFACT_MAX_BYTES });

if (digest === null || digest.sha256 !== expected) {
  console.error(digest === null ? `${path} does not exist` : `${path} has SHA-256 ${digest.sha256}, not ${expected}`);
  process.exit(1);
}
console.log(`${path} is intact, ${digest.sizeBytes} bytes`);
