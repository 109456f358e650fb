import { assert, assertEquals } from "@std/assert";
import { BUILDS, type Flaw } from "./changes.ts";
import { type Part, PARTS, type Stack, stackSpec, tagsAfter } from "./stack.ts";
import { GROUP } from "./truth.ts";
import { TICK_S, World } from "./world.ts";

const RELEASES: Record<string, readonly Part[]> = {
  "the server": ["db"],
  "the job": ["migrate"],
  "the client": ["app"],
  "all three": PARTS,
};
const STACKS: Record<string, Stack> = {
  "a slow server": { hasVolume: false, warmUpS: 20 },
  "a slow server and a writable volume": { hasVolume: true, warmUpS: 20 },
  "a quick server and a writable volume": { hasVolume: true, warmUpS: 0 },
};
const PERIODS_S = Array.from({ length: 16 }, (_, index) => 5 * (index + 1));
const FIRST = tagsAfter([], PARTS, 1);

/** A canary and one other device, which run a stack. */
class Shop implements AsyncDisposable {
  readonly world = new World(2);
  #content = 1;
  readonly #reached = new Set<string>();

  constructor(readonly stack: Stack) {}

  async open(): Promise<this> {
    const { world } = this;
    const traits = { build: BUILDS[0], installS: TICK_S };
    await world.add("canary", traits, { canary: "true" });
    await world.add("other", traits);
    world.onStart = ({ content, machine }) => void (content === this.#content && this.#reached.add(machine.id));
    await world.run(35);
    await world.startOperator();
    await world.setSecret(GROUP, "first");
    await this.heal();
    return this;
  }

  /** Goes to the first version, and waits until nothing is excused any more. */
  async heal(): Promise<void> {
    await this.#apply({ ...stackSpec(this.stack, FIRST), soakSeconds: 0 });
    await this.#until(() => this.#isReady());
    await this.world.run(60);
  }

  /** Releases some parts, and waits until the rollout is held or ready. @returns the devices that it has reached */
  async release(parts: readonly Part[], flaw?: Flaw): Promise<string[]> {
    const { stack, world } = this;
    this.#content++;
    this.#reached.clear();
    if (flaw !== undefined) world.flaws.set(this.#content, flaw);
    const tags = tagsAfter(stackSpec(stack, FIRST).podmanV0.containers, parts, this.#content);
    await this.#apply({ ...stackSpec(stack, tags), soakSeconds: undefined });
    await this.#until(async () => await this.hold() !== undefined || await this.#isReady());
    return [...this.#reached];
  }

  async hold(): Promise<string | undefined> {
    return (await this.world.resource("deployment"))?.status?.rollout?.hold?.reason;
  }

  async #apply(spec: object): Promise<void> {
    await this.world.command("apply -f -", await this.world.edited("deployment", spec));
    await this.world.run(2 * TICK_S);
  }

  async #isReady(): Promise<boolean> {
    const { metadata, status } = await this.world.resource("deployment") ?? {};
    const isReady = status?.conditions?.some(({ status, type }) => type === "Ready" && status === "True") ?? false;
    return isReady && status?.observedGeneration === metadata?.generation;
  }

  async #until(isOver: () => Promise<boolean>): Promise<void> {
    for (let seconds = 0; !await isOver(); seconds += TICK_S) {
      assert(seconds < 900, `the rollout has neither stopped nor finished:\n${this.world.diary.join("\n")}`);
      await this.world.tick();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.world.stopOperators();
  }
}

for (const [traits, stack] of Object.entries(STACKS)) {
  for (const [what, parts] of Object.entries(RELEASES)) {
    Deno.test(`with ${traits}, a release of ${what} stops at its canary if the client crashes every 5 to 80 s`, async () => {
      await using shop = await new Shop(stack).open();
      for (const afterS of PERIODS_S) {
        const reached = await shop.release(parts, { symptom: "crashes", afterS });
        assertEquals([afterS, reached, await shop.hold()], [afterS, ["canary"], "CanaryFailed"]);
        await shop.heal();
      }
    });

    Deno.test(`with ${traits}, a good release of ${what} finishes without help`, async () => {
      await using shop = await new Shop(stack).open();
      assertEquals([await shop.release(parts), await shop.hold()], [["canary", "other"], undefined]);
    });
  }
}

/** The client of this stack does not notice a restart of its server, so only the exit itself can stop a release. */
const QUICK_STACK: Stack = { hasVolume: true, warmUpS: 0 };
const EXITS_WITH_ZERO = {
  "a server that exits with 0": { exitsWithZero: "db" },
  "a worker that exits with 0 and never becomes healthy again": { exitsWithZero: "app", startsAgainInS: Infinity },
} as const;

for (const [what, exits] of Object.entries(EXITS_WITH_ZERO)) {
  Deno.test(`a release of ${what} stops at its canary if a run lasts 5 to 80 s`, async () => {
    await using shop = await new Shop(QUICK_STACK).open();
    for (const afterS of PERIODS_S) {
      const reached = await shop.release([exits.exitsWithZero], { symptom: "crashes", afterS, ...exits });
      assertEquals([afterS, reached, await shop.hold()], [afterS, ["canary"], "CanaryFailed"]);
      await shop.heal();
    }
  });
}

Deno.test("a release of a worker with routine exits finishes without help", async () => {
  await using shop = await new Shop(QUICK_STACK).open();
  for (const afterS of [65, 80]) {
    const reached = await shop.release(["app"], {
      symptom: "crashes",
      afterS,
      exitsWithZero: "app",
      startsAgainInS: 50,
    });
    await shop.world.run(5 * afterS);
    assertEquals([afterS, reached, await shop.hold()], [afterS, ["canary", "other"], undefined]);
  }
});
