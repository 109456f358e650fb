import { assert, assertEquals, assertRejects } from "@std/assert";
import { existsSync, readdirSync, statSync } from "node:fs";
import { silentLogger } from "../../../lib/log.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { DiskReserve, NO_ROOM, RESERVE } from "./disk_reserve.ts";
import { type Room, STEP_ROOM } from "./disk_space.ts";
import { DiskFullError } from "../engine_error.ts";
import { FREEZE_MAX_MS, type LoanTerms, ReserveLoans, THAW_TRIES_MAX } from "./reserve_loans.ts";

/** A simulated disk that holds a real reserve, and an application that can take all free room unless it is frozen. */
class Disk {
  readonly clock = new FakeClock();
  readonly reserve: DiskReserve;
  readonly loans: ReserveLoans;
  /** The room that others have left for the reserve. */
  readonly left = { bytes: 1e9, inodes: 1e6 };
  /** What the application takes. */
  fills: keyof Room | null = null;
  isFrozen = false;
  /** How many of the next thaws fail. */
  failingThaws = 0;
  readonly #file: string;

  constructor(folder: string) {
    this.#file = `${folder}/reserve`;
    this.reserve = new DiskReserve(this.#file, () => ({ totalBytes: 1e9, used: NO_ROOM, free: this.free() }));
    const freezer = { freeze: async () => void (this.isFrozen = true), thaw: async () => this.#thaw() };
    this.loans = new ReserveLoans({ reserve: this.reserve, freezer, clock: this.clock, log: silentLogger });
  }

  #thaw(): boolean {
    if (this.failingThaws > 0) {
      this.failingThaws--;
      return false;
    }
    this.isFrozen = false;
    return true;
  }

  free(): Room {
    const file = this.#file;
    const reserved = existsSync(file)
      ? { bytes: statSync(file).size, inodes: readdirSync(`${file}.d`).length }
      : NO_ROOM;
    if (this.fills && !this.isFrozen) this.left[this.fills] = Math.min(this.left[this.fills], reserved[this.fills]);
    return { bytes: Math.max(0, this.left.bytes - reserved.bytes), inodes: this.left.inodes - reserved.inodes };
  }
}

function diskTest(name: string, story: (disk: Disk) => Promise<void>): void {
  Deno.test(name, () =>
    inTempDir(async (folder) => {
      const disk = new Disk(folder);
      await disk.loans.refill(folder);
      disk.fills = "bytes";
      await story(disk);
      assert(!disk.isFrozen, "the containers are left frozen");
      assertEquals(disk.clock.sleeping, 0, "a timer is left running");
    }));
}

for (const kind of ["bytes", "inodes"] as const) {
  diskTest(`a step gets room while an application takes all ${kind}, and costs only what it uses`, async (disk) => {
    disk.fills = kind;
    await disk.loans.withRoom(async () => {
      assertEquals(disk.free()[kind], STEP_ROOM[kind]);
      disk.left[kind] -= 10;
    });
    assertEquals(await disk.reserve.measure(), { ...RESERVE, [kind]: RESERVE[kind] - 10 });
    disk.fills = null;
    disk.left[kind] = 1e9;
    await disk.loans.refill("/");
    assertEquals(await disk.reserve.measure(), RESERVE);
  });
}

diskTest(
  "a disk with room needs no loan, and containers that an earlier agent has left frozen are thawed",
  async (disk) => {
    disk.fills = null;
    disk.isFrozen = true;
    await disk.loans.withRoom(async () =>
      assertEquals([disk.isFrozen, await disk.reserve.measure()], [false, RESERVE])
    );
  },
);

diskTest("a step gets room although root has written beyond the limit for other users", async (disk) => {
  disk.left.bytes = RESERVE.bytes / 4;
  assertEquals(await disk.loans.withRoom(async () => disk.free().bytes), STEP_ROOM.bytes);
});

diskTest("a crash loop that takes all room at each start leaves half of the reserve for the cure", async (disk) => {
  const start = async () => {
    const { bytes } = disk.free();
    disk.left.bytes -= bytes;
  };
  for (let starts = 0; starts < 20; starts++) await disk.loans.withRoom(start, { isRoutine: true });
  assertEquals((await disk.reserve.measure()).bytes, RESERVE.bytes / 2);
  assertEquals(await disk.loans.withRoom(async () => disk.free().bytes), STEP_ROOM.bytes);
});

diskTest("the room of a failed step is taken back, unless its terms leave it free", async ({ loans, reserve }) => {
  const fail = () => Promise.reject(new Error("refused"));
  await assertRejects(() => loans.withRoom(fail), Error, "refused");
  assertEquals(await reserve.measure(), RESERVE);
  await assertRejects(() => loans.withRoom(fail, { leavesRoom: "on-failure" }), Error, "refused");
  assertEquals((await reserve.measure()).bytes, RESERVE.bytes - STEP_ROOM.bytes);
});

diskTest(
  "a loan outlasts a step within it, but a step that hangs does not keep the containers frozen",
  (disk) =>
    disk.loans.withRoom(async () => {
      await disk.loans.withRoom(async () => {});
      await disk.clock.advance(FREEZE_MAX_MS - 1);
      assertEquals([disk.isFrozen, disk.free().bytes], [true, STEP_ROOM.bytes]);
      await disk.clock.advance(1);
      assertEquals(disk.isFrozen, false);
    }),
);

diskTest("containers that later steps have frozen again resume while a step still hangs", async (disk) => {
  await disk.loans.withRoom(async () => {
    await disk.clock.advance(FREEZE_MAX_MS);
    assertEquals([disk.isFrozen, disk.free().bytes], [false, 0]);
    for (let steps = 0; steps < 9; steps++) await disk.loans.withRoom(async () => assert(disk.isFrozen));
    await disk.clock.advance(FREEZE_MAX_MS);
    assertEquals([disk.isFrozen, disk.free().bytes], [false, 0]);
  });
  // The application has taken the lent room at each of the two thaws, and not after each step.
  assertEquals((await disk.reserve.measure()).bytes, RESERVE.bytes - 2 * STEP_ROOM.bytes);
});

diskTest("a thaw that has failed is repeated while a step hangs", (disk) =>
  disk.loans.withRoom(async () => {
    disk.failingThaws = THAW_TRIES_MAX;
    for (let thaws = 0; thaws < THAW_TRIES_MAX; thaws++) await disk.clock.advance(FREEZE_MAX_MS);
    assertEquals([disk.failingThaws, disk.isFrozen], [0, true]);
    await disk.clock.advance(FREEZE_MAX_MS);
    assertEquals(disk.isFrozen, false);
  }));

diskTest(
  "a step is tried again if it has waited for a frozen container, which has then taken its room",
  async (disk) => {
    let tries = 0;
    await disk.loans.withRoom(async () => {
      if (++tries === 1) await disk.clock.advance(FREEZE_MAX_MS);
      if (disk.free().bytes === 0) throw new DiskFullError("Cannot create app: no space left on device");
    });
    assertEquals(tries, 2);
  },
);

diskTest(
  "a step that has lost its room is tried again, although a later step has frozen the containers",
  async (disk) => {
    let tries = 0;
    await disk.loans.withRoom(async () => {
      if (++tries > 1) return;
      await disk.clock.advance(FREEZE_MAX_MS);
      await disk.loans.withRoom(async () => {});
      throw new DiskFullError("Cannot stop app: database or disk is full");
    });
    assertEquals(tries, 2);
  },
);

diskTest("a second try keeps its longer freeze beside a step that hangs", (disk) =>
  disk.loans.withRoom(async () => {
    let tries = 0;
    await disk.loans.withRoom(async () => {
      tries++;
      await disk.clock.advance(2 * FREEZE_MAX_MS - 1);
      if (disk.free().bytes === 0) throw new DiskFullError("Cannot create app: no space left on device");
      await disk.clock.advance(1);
      assertEquals([tries, disk.isFrozen], [2, false]);
    });
  }));

/** Begins a start that Podman refuses once, and whose second try hangs. Returns the function that ends that try. */
async function hangInSecondTry(disk: Disk): Promise<() => Promise<void>> {
  const begun = Promise.withResolvers<void>();
  const ended = Promise.withResolvers<void>();
  let tries = 0;
  const start = disk.loans.withRoom(async () => {
    if (++tries === 1) throw new DiskFullError("Cannot start app: database or disk is full");
    begun.resolve();
    await ended.promise;
  }, { isStart: true });
  await begun.promise;
  return () => {
    ended.resolve();
    return start;
  };
}

diskTest("a third try that hangs gets its thaw, although a short retry runs at that moment", async (disk) => {
  let tries = 0;
  await disk.loans.withRoom(async () => {
    if (++tries < 3) throw new DiskFullError("Cannot start app: database or disk is full");
    await disk.clock.advance(3 * FREEZE_MAX_MS - 500);
    const endRetry = await hangInSecondTry(disk);
    assertEquals(disk.isFrozen, true);
    await disk.clock.advance(1_000);
    await endRetry();
    assertEquals(disk.isFrozen, false);
  }, { isStart: true });
});

diskTest("retries that overlap keep the containers frozen no longer than one third try", async (disk) => {
  const endFirst = await hangInSecondTry(disk);
  await disk.clock.advance(2 * FREEZE_MAX_MS - 1_000);
  const endSecond = await hangInSecondTry(disk);
  await disk.clock.advance(FREEZE_MAX_MS + 999);
  assertEquals(disk.isFrozen, true);
  await disk.clock.advance(1);
  assertEquals(disk.isFrozen, false);
  await endFirst();
  await endSecond();
});

diskTest("a quick step gets no second try for a thaw that came before it", (disk) =>
  disk.loans.withRoom(async () => {
    await disk.clock.advance(FREEZE_MAX_MS);
    let tries = 0;
    const step = () => Promise.reject(new DiskFullError(`Refused in try ${++tries}`));
    await assertRejects(() => disk.loans.withRoom(step), DiskFullError, "try 1");
  }));

diskTest("a refused start gets three tries with new room, and any other quick step only one", async (disk) => {
  const roomOfEachTry = async (terms: LoanTerms) => {
    const rooms: number[] = [];
    const step = () => {
      rooms.push(disk.free().bytes);
      disk.left.bytes -= disk.free().bytes;
      return Promise.reject(new DiskFullError("Cannot start app: database or disk is full"));
    };
    await assertRejects(() => disk.loans.withRoom(step, terms), DiskFullError);
    return rooms;
  };
  assertEquals(await roomOfEachTry({ isStart: true }), [STEP_ROOM.bytes, STEP_ROOM.bytes, STEP_ROOM.bytes]);
  assertEquals(await roomOfEachTry({}), [STEP_ROOM.bytes]);
});

diskTest("a start on a disk with room is tried again only if that disk has filled up meanwhile", async (disk) => {
  let tries = 0;
  const startThat = (fills: "bytes" | null) => async () => {
    disk.fills = fills;
    if (++tries === 1) throw new DiskFullError("Cannot start app: database or disk is full");
  };
  disk.fills = null;
  await assertRejects(() => disk.loans.withRoom(startThat(null), { isStart: true }), DiskFullError);
  tries = 0;
  await disk.loans.withRoom(startThat("bytes"), { isStart: true });
  assertEquals(tries, 2);
});

diskTest("a thaw that has failed is repeated, although no other step follows", async (disk) => {
  await disk.loans.withRoom(async () => disk.failingThaws = 1);
  assertEquals(disk.isFrozen, true);
  await disk.loans.retryThaw();
  assertEquals(disk.isFrozen, false);
});

diskTest("a machine that cannot freeze containers is not asked to thaw them for ever", async (disk) => {
  await disk.loans.withRoom(async () => {
    disk.isFrozen = false;
    disk.failingThaws = 100;
  });
  for (let passes = 0; passes < 2 * THAW_TRIES_MAX; passes++) await disk.loans.retryThaw();
  assertEquals(disk.failingThaws, 100 - THAW_TRIES_MAX);
});

diskTest("an agent that exits during a step thaws the containers, and does not freeze them again", async (disk) => {
  await disk.loans.withRoom(async () => {
    await disk.loans[Symbol.asyncDispose]();
    assertEquals(disk.isFrozen, false);
    await disk.loans.withRoom(async () => assertEquals(disk.isFrozen, false));
  });
});

diskTest(
  "first starts use up the reserve only if they succeed, and it comes back with the disk's room",
  async (disk) => {
    const { loans, reserve } = disk;
    const terms = { leavesRoom: "on-success" } as const;
    await assertRejects(() => loans.withRoom(() => Promise.reject(new Error("refused")), terms), Error, "refused");
    assertEquals(await reserve.measure(), RESERVE);
    for (let starts = 0; starts < 17; starts++) await loans.withRoom(() => Promise.resolve(), terms);
    assertEquals((await reserve.measure()).bytes, 0);
    disk.fills = null;
    disk.left.bytes = 3 * RESERVE.bytes;
    await loans.refill("/");
    assertEquals(await reserve.measure(), RESERVE);
  },
);
