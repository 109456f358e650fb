import { assertEquals } from "@std/assert";
import {
  editsBeforeFirstStart,
  editsBeforeRemoval,
  type MountingContainer,
  ownerEdits,
  readMountRecord,
  type VolumeEdit,
} from "./mount_points.ts";

/** A stopped container with the volume `v` at `/data`. */
function container(targets: string[], changes: Partial<MountingContainer> = {}): MountingContainer {
  const volumes = new Map([["/data", "v"]]);
  return { isIdle: true, hasRun: true, volumes, record: { targets, owners: {} }, ...changes };
}

const texts = (edits: VolumeEdit[]) => edits.map(({ action, path, volume }) => `${action} ${volume}${path}`);

Deno.test("a removal takes a container's mount points out of its volumes, and the deepest folder first", () => {
  const leaving = container(["/etc/a", "/data/a/b/c", "/database/a", "/data/tmpfs", "/data/tmpfs/inner"]);
  assertEquals(texts(editsBeforeRemoval(leaving, [])), [
    "remove-file v/a/b/c",
    "remove-file v/tmpfs",
    "remove-folder v/a/b",
    "remove-folder v/a",
  ]);
});

Deno.test("a removal spares what another container mounts, also at another path", () => {
  const leaving = container(["/data/shared", "/data/folder/own"]);
  const other = container(["/in/shared", "/in/folder"], { volumes: new Map([["/in", "v"]]), isIdle: false });
  assertEquals(texts(editsBeforeRemoval(leaving, [other])), ["remove-file v/folder/own"]);
});

Deno.test("a volume stays as it is while a container with unknown mounts runs on it", () => {
  const unknown = container([], { record: readMountRecord("{"), isIdle: false });
  assertEquals(editsBeforeRemoval(container(["/data/a"]), [unknown]), []);
});

Deno.test("the removal of a container that never ran edits nothing, so Podman still prepares a new volume", () => {
  assertEquals(editsBeforeRemoval(container(["/data/a"], { hasRun: false }), []), []);
});

Deno.test("a first start removes what only stopped containers mount", () => {
  const others = [container(["/data/kept", "/data/gone", "/data/used"]), container(["/data/used"], { isIdle: false })];
  const starting = container(["/data/kept"], { hasRun: false });
  assertEquals(texts(editsBeforeFirstStart(starting, others)), ["remove-file v/gone"]);
});

Deno.test("only a volume with an owner is given away, with the folders that lead to its mount points", () => {
  const targets = ["/data/a/b", "/data/a/c"];
  assertEquals(ownerEdits(container(targets)), []);
  const owned = container([], { record: { targets, owners: { "/data": "7:7" } } });
  assertEquals(texts(ownerEdits(owned)), ["chown v/", "chown v/a"]);
});
