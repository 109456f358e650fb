import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../contracts/core/errors.ts";
import { packFiles, unpackFiles } from "./packed_files.ts";

Deno.test("packed files unpack to the same files", () => {
  const files = [{ target: "/etc/a.toml", content: "größe = 1\r\n" }, { target: "/b", base64: "AA==", mode: "0755" }];
  assertEquals(unpackFiles(packFiles(files), "packedFiles"), files);
});

Deno.test("unpacking refuses what is not gzip, too large, or no list of files", () => {
  const problem = (packed: string) => assertThrows(() => unpackFiles(packed, "packedFiles"), FleetError).message;
  const large = Array.from({ length: 11 }, (_, index) => ({ target: `/${index}`, content: "a".repeat(100_000) }));
  for (const packed of ["AAAA", packFiles(large)]) {
    assertEquals(problem(packed), "packedFiles: is not JSON of at most 1048576 bytes, compressed with gzip");
  }
  assertEquals(
    problem(packFiles([{ target: "/a" }])),
    "packedFiles[0]: must have exactly one of content, base64 and gzip",
  );
  assertEquals(
    problem(packFiles([{ target: "/a", gzip: "AAAA" }])),
    "packedFiles[0].gzip: is allowed only under files",
  );
});
