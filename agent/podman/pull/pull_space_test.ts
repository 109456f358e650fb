import { assertEquals } from "@std/assert";
import { pure } from "../../../testing/pure.ts";
import { DOWNLOAD_RESERVE_BYTES, hasRoomForDownload, shortfallBytes } from "./pull_space.ts";

const oneDisk = (free: number | null) => ({ storageBytes: free, downloadBytes: free, isOneDisk: true });
const twoDisks = (storageBytes: number, downloadBytes: number) => ({ storageBytes, downloadBytes, isOneDisk: false });

pure("layers need their size twice on one disk, less what has arrived", () => {
  assertEquals([169, 170, 171, null].map((free) => shortfallBytes(oneDisk(free), 100, 30)), [1, 0, 0, 0]);
  assertEquals([99, 100].map((free) => shortfallBytes(twoDisks(free, 0), 100, 30)), [1, 0]);
});

pure("a download on a disk of its own leaves room for the agent's state", () => {
  assertEquals([99, 100].map((free) => hasRoomForDownload(twoDisks(0, DOWNLOAD_RESERVE_BYTES + free), 100)), [
    false,
    true,
  ]);
});
