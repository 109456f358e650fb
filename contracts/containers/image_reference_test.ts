import { assertEquals } from "@std/assert";
import { errorText } from "../core/errors.ts";
import { image } from "./image_reference.ts";

function problemOf(value: string): string {
  try {
    image(value, "image");
    return "";
  } catch (error) {
    return errorText(error).replace("image: ", "");
  }
}

Deno.test("image() names the part that is wrong", () => {
  const digest = `sha256:${"a".repeat(64)}`;
  for (const good of ["ghcr.io/acme/app:1.0", `localhost/app@${digest}`, `r.example:5000/a/b:v1_2@${digest}`]) {
    assertEquals(problemOf(good), "");
  }
  const cases = {
    "https://registry.example/app:1.0": "must begin with the registry, without https://",
    "registry.example/my app:1.0": "must not contain whitespace",
    "ghcr.io/Acme/App:1.0": "has capital letters before its tag, must be ghcr.io/acme/app",
    "registry.example:5000/App": "has capital letters before its tag, must be registry.example:5000/app",
    "registry.example/app:1.0+b7":
      "has an invalid tag: use up to 128 letters, digits and . _ -, not starting with a dot or hyphen",
    "registry.example/app@sha256:12": "has a digest that is not sha256: and 64 lower-case hexadecimal digits",
    "app:1.0": "is not an image with its registry, such as registry.example/app:1.4",
    "library/app:1.0": "names no registry: library has neither a dot nor a port",
    "registry.example/app": "has neither a tag nor a digest",
  };
  for (const [value, problem] of Object.entries(cases)) assertEquals(problemOf(value), problem, value);
});
