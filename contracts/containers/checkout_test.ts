import { assertEquals, assertThrows } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { containerContent, rollsBack } from "./container_content.ts";
import { podmanV0 } from "./podman_workload.ts";

const FILE = { target: "/a", content: "" };
const SITE = { type: "named", source: "site", target: "/site", checkout: { files: [FILE] } };
const SINGLE = { ...SITE, file: "/a" };

function decode(...volumes: object[]) {
  const containers = volumes.map((volume, index) => ({ name: `c${index}`, image: "localhost/a:1", volumes: [volume] }));
  return podmanV0({ containers }, "").containers;
}

pure("containers may share a checkout at different targets, and read-only", () => {
  assertEquals(decode(SITE, { ...SITE, target: "/www", readOnly: true }).length, 2);
});

pure("all mounts of a checked-out volume must agree on its files and owner", () => {
  const { checkout: _, ...plain } = SITE;
  const message = "volumes[0]: must have the same checkout, file, uid and gid as the other mounts of site";
  for (const other of [plain, { ...SITE, checkout: {} }, { ...SITE, uid: 0 }, { ...SITE, gid: 1 }, SINGLE]) {
    assertThrows(() => decode(SITE, other), Error, message);
    assertThrows(() => decode(other, SITE), Error, message);
  }
  decode(plain, { ...plain, uid: 1 });
});

pure("a checkout needs a named volume, and files that can exist together", () => {
  const withFiles = (...files: object[]) => () => decode({ ...SITE, checkout: { files } });
  assertThrows(() => decode({ ...SITE, type: "bind", source: "/srv" }), Error, "only with type named");
  assertThrows(withFiles(FILE, FILE), Error, "has /a, which is the target of another file too");
  assertThrows(withFiles({ ...FILE, target: "/a/b/c" }, FILE), Error, "has /a, which is the folder of another file");
  assertThrows(withFiles({ ...FILE, target: "/../a" }), Error, "files[0].target");
  assertThrows(withFiles({ target: "/a" }), Error, "exactly one of content, base64 and gzip");
});

pure("spelling out a checkout's defaults changes no container", () => {
  const contentOf = (checkout: object) => decode({ ...SITE, checkout }).map(containerContent);
  assertEquals(contentOf({ files: [{ ...FILE, mode: "0644" }] }), contentOf({ files: [FILE] }));
  assertEquals(contentOf({ files: [] }), contentOf({}));
});

pure("a volume's file needs a checkout, and lies directly in the volume's root", () => {
  const { checkout: _, ...plain } = SINGLE;
  assertThrows(() => decode(plain), Error, "volumes[0]: can have file only with checkout");
  for (const file of ["a", "/", "/.", "/..", "/a/b", "/../a", "/a:b"]) {
    assertThrows(() => decode({ ...SITE, file }), Error, "volumes[0].file");
  }
  assertEquals(decode({ ...SITE, file: "/.env" })[0]?.volumes?.[0]?.file, "/.env");
});

pure("a writable file alone does not turn rollBack off, but a writable folder does", () => {
  assertEquals(rollsBack({ containers: decode(SINGLE) }), true);
  assertEquals(rollsBack({ containers: decode(SINGLE) }, false), false);
  assertEquals(rollsBack({ containers: decode(SINGLE, { ...SITE, source: "other" }) }), false);
});
