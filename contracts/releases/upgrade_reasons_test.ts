import { assertEquals } from "@std/assert";
import { reasonOfCode } from "./upgrade_reasons.ts";

Deno.test("an error code maps to a listed reason, a file system reason, or Internal", () => {
  const codes = ["E_DIGEST_MISMATCH", "E_FETCH_CA_FILE", "E_FS_EIO", "E_FSYNC", "E_UNHEARD_OF"];
  assertEquals(codes.map(reasonOfCode), ["DigestMismatch", "FetchCaFile", "FsEio", "Fsync", "Internal"]);
});
