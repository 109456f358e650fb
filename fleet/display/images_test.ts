import { assertEquals, assertMatch } from "@std/assert";
import { changedImages, shortImage, workloadTitle } from "./images.ts";

Deno.test("shortImage() keeps the tag, and as much of the path as tells two repositories apart", () => {
  const image = "registry.example:5000/shop/app:1.4";
  assertEquals(shortImage(image, [image, "registry.example:5000/shop/app:1.5", "other.example/webapp:1"]), "app:1.4");
  assertEquals(shortImage(image, ["registry.example:5000/lab/app:2"]), "shop/app:1.4");
  assertEquals(shortImage(image, ["registry.example:6000/shop/app:1.4"]), image);
  assertEquals(shortImage(`${image}@sha256:${"ab".repeat(32)}`), "app:1.4@sha256:abababababab");
});

Deno.test("workloadTitle() names up to three images before the digest", () => {
  const title = (...names: string[]) =>
    workloadTitle({ containers: names.map((name, index) => ({ name: `c${index}`, image: `r.example/${name}:1` })) });
  assertMatch(title("a", "a", "b"), /^a:1, b:1 \(workload \w{12}\)$/);
  assertMatch(title("a", "b", "c"), /^a:1, b:1, c:1 \(workload \w{12}\)$/);
  assertMatch(title("a", "b", "c", "d"), /^a:1, b:1, c:1 and 1 more \(workload \w{12}\)$/);
});

Deno.test("changedImages() lists the new images only if some others stay", () => {
  const workload = (...images: string[]) => ({
    containers: images.map((image, index) => ({ name: `c${index}`, image })),
  });
  const next = workload("db:1", "api:2", "api:2");
  assertEquals(changedImages(next, workload("api:1", "db:1")), ["api:2"]);
  for (const earlier of [undefined, next, workload("db:0", "api:1")]) {
    assertEquals(changedImages(next, earlier), undefined);
  }
});
