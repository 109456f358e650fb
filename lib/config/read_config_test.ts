import { assertEquals } from "@std/assert";
import { decodeError } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { errnoError, fileSystemError, tooLargeError } from "../durable/file_system.ts";
import { guardedFileFault } from "./read_config.ts";

Deno.test("guardedFileFault() blames the site for an unreadable file, and the reader for a rejected one", () => {
  const site = ["ENOENT", "EACCES", "EPERM", "EIO", "ENOTDIR", "EISDIR", "EROFS", "UNKNOWN"];
  for (const errno of site) assertEquals(guardedFileFault(errnoError(errno, "read x")), "environment", errno);
  for (const code of ["E_FILE_MODE", "E_FILE_KIND"]) {
    assertEquals(guardedFileFault(new FleetError("x", { code })), "environment", code);
  }
  const notAllowed = fileSystemError(new Deno.errors.NotCapable("x"), "read x");
  for (const error of [notAllowed, tooLargeError("x", 9), decodeError("x", "is wrong"), new TypeError("x")]) {
    assertEquals(guardedFileFault(error), "version", error.message);
  }
});
