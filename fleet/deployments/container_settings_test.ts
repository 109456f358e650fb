import { assertEquals } from "@std/assert";
import { GZIP_FILE_MAX_BYTES } from "../../contracts/containers/container_settings.ts";
import { type ContainerFile, gzipText, packedFileProblems, packFiles } from "../../lib/packed_files.ts";
import { STACK_CONTAINER } from "../../testing/samples/stack_container.ts";
import { section } from "../display/blocks.ts";
import { settingsSections } from "./container_settings.ts";

const plain = { name: "metrics", image: "localhost/metrics:1" };

Deno.test("a description shows a container's settings, and of its files only names and sizes", () => {
  assertEquals(settingsSections({ containers: [plain, STACK_CONTAINER] }), [section("Container broker", {
    fields: [
      ["Found as", "broker, broker-1, mqtt, Home_Broker.local"],
      ["Hostname", "broker-1"],
      ["Extra hosts", "device=host-gateway, plc=192.0.2.7"],
      ["Waits for", "metrics (started)"],
      [
        "Files",
        "/etc/broker/acl (8 B), /etc/broker/broker.conf (14 B), /etc/broker/.key (4 B), /etc/broker/large (9 B)",
      ],
      [
        "Checkouts",
        "rules at /rules with /more.rules (5 B), /main.rules (6 B), /bin/check (4 B), /large (9 B); state at /etc/broker/state.json with only /state.json (2 B)",
      ],
      ["Secrets", "password as /etc/broker/password"],
      ["Hardware", "/dev/serial/by-id/usb-Radio_1.0-if00 as /dev/ttyACM0, /dev/bus/usb"],
      ["From the device", "SITE=label example.com/site"],
      ["Capabilities", "-ALL, +NET_ADMIN"],
      ["Sysctls", "net.ipv4.ip_forward=1"],
      ["In memory", "/cache (8 MiB), /dev/shm (16 MiB)"],
      ["Process limit", "4096"],
      ["Ulimits", "nofile=512:1024"],
      ["Root", "read-only"],
      ["New privileges", "none"],
      ["Working folder", "/etc/broker"],
      ["Stop signal", "SIGINT"],
      ["First process", "init"],
    ],
  })]);
});

Deno.test("apply refuses packed files that cannot be unpacked, or whose target another file has", () => {
  const twice = { ...STACK_CONTAINER, files: [{ target: "/etc/broker/acl", content: "" }] };
  const large = [{ target: "/a", gzip: gzipText(new Uint8Array(GZIP_FILE_MAX_BYTES + 1)) }];
  const containers = [STACK_CONTAINER, { ...plain, packedFiles: "AAAA" }, twice, { ...plain, files: large }, {
    ...plain,
    packedFiles: packFiles(large),
  }];
  assertEquals(packedFileProblems({ containers }, "podmanV0").map(({ message }) => message), [
    "podmanV0.containers[1].packedFiles: is not JSON of at most 1048576 bytes, compressed with gzip",
    "podmanV0.containers[2].packedFiles: has /etc/broker/acl, which is the target of another file too",
    "podmanV0.containers[3].files[0].gzip: is not a file of at most 511999 bytes, compressed with gzip",
    "podmanV0.containers[4].packedFiles[0].gzip: is allowed only under files",
  ]);
});

Deno.test("apply refuses a checkout's packed files that have an owner, or are the folder of another file", () => {
  const withPacked = (file: ContainerFile) => {
    const checkout = { files: [{ target: "/lib/a", content: "" }], packedFiles: packFiles([file]) };
    return { ...plain, volumes: [{ type: "named" as const, source: "site", target: "/site", checkout }] };
  };
  const containers = [{ target: "/b" }, { target: "/b", uid: 0 }, { target: "/lib" }]
    .map((file) => withPacked({ ...file, content: "" }));
  assertEquals(packedFileProblems({ containers }, "podmanV0").map(({ message }) => message), [
    "podmanV0.containers[1].volumes[0].checkout.packedFiles: gives /b a uid or gid; set them on the volume",
    "podmanV0.containers[2].volumes[0].checkout.packedFiles: has /lib, which is the folder of another file too",
  ]);
});

Deno.test("apply refuses a volume's file that its checkout lacks, whether packed or not", () => {
  const files = [{ target: "/a", content: "" }];
  for (const checkout of [{ files }, { packedFiles: packFiles(files) }]) {
    const containers = ["/a", "/b"]
      .map((file) => ({ ...plain, volumes: [{ type: "named" as const, source: "a", target: "/a", checkout, file }] }));
    assertEquals(packedFileProblems({ containers }, "podmanV0").map(({ message }) => message), [
      "podmanV0.containers[1].volumes[0].file: must be the target of a file in checkout",
    ]);
  }
});
