import { randomBytes } from "node:crypto";
import { assertEquals, assertMatch } from "@std/assert";
import { filesOf } from "../../lib/packed_files.ts";
import { convert, converted, type Files, web } from "../../testing/fleetctl/compose_projects.ts";
import { EXIT } from "../errors.ts";

const COMPOSE = web(`volumes: ["./conf:/conf:ro", "./photos:/photos"]`);

function repeated(folder: string, count: number, content: () => string | Uint8Array): Files {
  return Object.fromEntries(Array.from({ length: count }, (_, index) => [`${folder}/${index}.jpg`, content()]));
}

Deno.test("from-compose refuses a folder of large files in one error that names its mount, until it is waived", async () => {
  const cases: [count: number, content: () => string | Uint8Array, problem: RegExp, shipped: string[]][] = [
    [40, () => new Uint8Array(600_000), /photos has 40 files that are too large \(photos.0.jpg has 600000/, ["/index"]],
    [40, () => randomBytes(450_000), /photos has 40 files that are too large .* when compressed/, ["/index"]],
    [129, () => new Uint8Array(512_000), /photos has more than 128 files/, []],
    [120, () => randomBytes(90_000), /photos needs more than 1048576 bytes/, []],
    [3, () => randomBytes(60_000), /photos takes \d+ of the containers' \d+ bytes/, []],
  ];
  for (const [count, content, problem, shipped] of cases) {
    const files = { ...repeated("photos", count, content), "photos/index": "a", "conf/app.ini": "b" };
    const { code, err } = await convert(COMPOSE, files);
    const [error = "", ...others] = err.match(/error: .*/g) ?? [];
    assertEquals([code, others], [EXIT.badDocument, []]);
    assertMatch(error, /^error: services.web.volumes\[1\]: .*--waive web.volumes\)$/);
    assertMatch(error, problem);
    const { first } = await converted(COMPOSE, files, "--waive web.volumes");
    const targets = first.volumes?.map(({ checkout = {} }) => filesOf(checkout).map(({ target }) => target));
    assertEquals(targets, [["/app.ini"], shipped]);
  }
});

Deno.test("from-compose counts a folder once for each mount, and refuses only the largest that do not fit", async () => {
  const compose = `${COMPOSE}  other: {image: a, volumes: ["./photos:/in:ro"]}`;
  const files = { "conf/a": randomBytes(50_000), "photos/a": randomBytes(30_000) };
  const { err, first, others } = await converted(compose, files, "--waive web.volumes");
  assertEquals(err.match(/\S+(?= takes)/g), ["./photos"]);
  const mounts = [first, ...others].flatMap(({ volumes = [] }) => volumes);
  assertEquals(mounts.map(({ checkout = {} }) => filesOf(checkout).length), [1, 0, 0]);
});

Deno.test("from-compose blames no folder if the containers are too large without their folders", async () => {
  const compose = web(`volumes: ["./conf:/conf:ro", "./a:/a:ro"]`, `  other: {image: a, volumes: ["./b:/b:ro"]}`);
  const { err } = await convert(compose, { "conf/a": "a", a: randomBytes(80_000), b: randomBytes(80_000) });
  assertEquals(err.match(/error: \S+/g), ["error: services:"]);
});
