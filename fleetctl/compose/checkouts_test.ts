import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { filesOf } from "../../lib/packed_files.ts";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";
import { EXIT } from "../errors.ts";

const other = (keys: string) => `  other: {image: a, ${keys}}`;

Deno.test("from-compose makes a checkout of each project folder, with or without the key checkout", async () => {
  const compose = web(`volumes: ["./conf.d:/etc/conf.d:ro", "./data:/data", "./new:/new", "./empty:/empty:ro"]`);
  const files = { "conf.d/shop.conf": "shop", "data/bin/run.sh": "exit", "data/none": "", "empty/.gitkeep": "" };
  const { first } = await converted(compose, files);
  const dataFiles = [{ target: "/bin/run.sh", mode: "0755", content: "exit" }, { target: "/none", content: "" }];
  assertEquals(first.volumes, [
    {
      type: "named",
      source: "shop_folder_conf.d",
      target: "/etc/conf.d",
      readOnly: true,
      checkout: { files: [{ target: "/shop.conf", content: "shop" }] },
    },
    { type: "named", source: "shop_folder_data", target: "/data", checkout: { files: dataFiles } },
    { type: "named", source: "shop_folder_new", target: "/new", checkout: {} },
    { type: "named", source: "shop_folder_empty", target: "/empty", readOnly: true, checkout: {} },
  ]);
  assertEquals(first.files, undefined);
  assertEquals((await converted(`x-harmony-fleet: {checkout: true}\n${compose}`, files)).first, first);
});

Deno.test("from-compose keeps single files and configs as mounts, also inside a checkout", async () => {
  const { first } = await converted(
    web(
      `volumes: ["./app:/app", "./site.ini:/app/app.ini:ro", "./motd:/etc/motd:ro"], configs: [{source: c, target: /app/c}]`,
      "configs: {c: {content: config}}",
    ),
    { "app/main": "main", "app/app.ini": "default", "site.ini": "site", "motd": "hello" },
  );
  assertEquals(first.files?.map(({ target }) => target), ["/app/app.ini", "/etc/motd", "/app/c"]);
  assertEquals(first.volumes?.map(({ checkout }) => checkout), [{ files: [{ target: "/main", content: "main" }] }]);
});

Deno.test("from-compose gives all sharers of a folder one checkout, with every file that one of them can see", async () => {
  const { first, others: [second] } = await converted(
    web(
      `volumes: ["./app:/app", "./own:/app/conf", /app/modules], tmpfs: /app/run`,
      other(`volumes: ["./app:/srv:ro", /srv/modules/big], tmpfs: /srv/run`),
    ),
    { "app/conf/a": "a", "app/modules/small": "b", "app/modules/big/c": "c", "app/run/pid": "1", "own/d": "d" },
  );
  assertEquals(first.volumes?.[0]?.checkout?.files?.map(({ target }) => target), ["/conf/a", "/modules/small"]);
  assertEquals(second?.volumes?.[0]?.checkout, first.volumes?.[0]?.checkout);
  assertEquals(first.volumes?.[1]?.checkout, { files: [{ target: "/d", content: "d" }] });
});

Deno.test("from-compose gives a checkout to its writer, also in the mounts of its readers", async () => {
  const compose = (user: string) =>
    web(`user: ${user}, volumes: ["./www:/in:ro"]`, other(`user: "1000:70", volumes: ["./www:/out"]`));
  const { first, others } = await converted(compose("101"), { "www/index": "a" });
  const mounts = [first, ...others].flatMap(({ volumes = [] }) => volumes);
  assertEquals(mounts.map(({ gid, readOnly, uid }) => [uid, gid, readOnly]), [[1000, 70, true], [1000, 70, undefined]]);
  const twoWriters = compose("101").replace(":ro", "");
  assertStringIncludes((await convert(twoWriters)).err, "user 1000 cannot write to ./www");
  assertEquals((await convert(twoWriters, {}, "--waive other.volumes")).code, EXIT.ok);
});

Deno.test("from-compose packs a shared checkout alike for all sharers", async () => {
  const content = "channel = 1\n".repeat(1_000);
  const files = Object.fromEntries(Array.from({ length: 8 }, (_, index) => [`conf/${index}`, content]));
  const { first, others } = await converted(web("volumes: [./conf:/a]", other("volumes: [./conf:/b]")), files);
  const checkout = first.volumes?.[0]?.checkout ?? {};
  assertEquals([checkout.files, filesOf(checkout).length, filesOf(checkout)[0]], [undefined, 8, {
    target: "/0",
    content,
  }]);
  assertEquals(others[0]?.volumes?.[0]?.checkout, checkout);
});

Deno.test("from-compose refuses two checkouts whose volumes would have one name, even with a waiver", async () => {
  const compose = web(`volumes: ["./a/b:/one:ro", "./a_b:/two:ro"]`);
  const { code, err } = await convert(compose, { "a/b/x": "", "a_b/y": "" }, "--waive volumes");
  assertStringIncludes(err, "error: services.web.volumes[1]: ./a_b and ./a/b would share the volume shop_folder_a_b");
  assertEquals(code, EXIT.badDocument);
});

Deno.test("from-compose notes only the volume and the edits of a checkout, even with read_only", async () => {
  const keys = `read_only: true, entrypoint: /data/run.sh, healthcheck: {test: ok}, volumes: [./data:/data]`;
  const { err, first } = await converted(
    web(keys, other(`restart: always, healthcheck: {test: ok}, volumes: ["./data:/in:ro"]`)),
    { "data/run.sh": "#!/bin/sh\n" },
  );
  assertEquals(noted(err, "lasts until you ship a change to the same file"), ["web: ./data"]);
  assertEquals(noted(err, "without Docker's data"), ["web, other: ./data becomes shop_folder_data"]);
  assertEquals([err.match(/^note: /gm)?.length, first.entrypoint], [2, ["/data/run.sh"]]);
});

Deno.test("from-compose names a checkout key that is false, mistyped or misplaced", async () => {
  for (
    const [compose, message] of [
      [`x-harmony-fleet: {checkout: all}\n${web("")}`, "x-harmony-fleet.checkout: must be true or false"],
      [`x-harmony-fleet: {checkout: false}\n${web("")}`, "remove the key, and to add files beside an image's own"],
      [`x-harmony-fleet: {checkouts: true}\n${web("")}`, "is not a known key; use checkout"],
      [`x-harmony-fleet:\ncheckout: true\n${web("")}`, "checkout: belongs under x-harmony-fleet; indent it there"],
      [web("x-harmony-fleet: {checkout: true}"), "belongs under x-harmony-fleet at the top level"],
    ] as const
  ) {
    const { code, err } = await convert(compose);
    assert(code === EXIT.badDocument && err.includes(message), err);
  }
});

Deno.test("from-compose ships the placeholder of a checkout's subfolder that has no other file", async () => {
  const compose = web("volumes: [./app:/app]");
  const files = {
    "app/.gitkeep": "",
    "app/conf/.gitkeep": "",
    "app/conf/a": "a",
    "app/data/.gitkeep": "",
    "app/data/deep/.keep": "",
    "app/log/.gitignore": "*",
  };
  const { containers: [first], err } = await convert(compose, files, "", (dir) => Deno.mkdir(`${dir}/app/bare`));
  const targets = first?.volumes?.[0]?.checkout?.files?.map(({ target }) => target);
  assertEquals(targets, ["/conf/a", "/data/deep/.keep", "/log/.gitignore"]);
  assertEquals(noted(err, "put a file .gitkeep"), ["web: app/bare"]);
});

Deno.test("from-compose says what a waiver for too many files leaves of a checkout", async () => {
  for (
    const [count, shipped, effect] of [
      [127, 128, "waives nothing"],
      [128, 128, "app/.cache would be left out"],
      [129, 0, "the folder will be empty"],
    ] as const
  ) {
    const names = ["app/.cache/.gitkeep", ...Array.from({ length: count }, (_, index) => `app/${index}`)];
    const files = Object.fromEntries(names.map((name) => [name, ""]));
    const { err, first } = await converted(web("volumes: [./app:/app]"), files, "--waive volumes");
    assertEquals(filesOf(first.volumes?.[0]?.checkout ?? {}).length, shipped);
    assertStringIncludes(err, effect);
  }
});
