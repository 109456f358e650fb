/**
 * The choices of a story, which its seed repeats.
 *
 * @module
 */
import { seededRandom } from "../../../testing/seeded_random.ts";

export class Dice {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  below(count: number): number {
    return Math.floor(this.#random() * count);
  }

  chance(share: number): boolean {
    return this.#random() < share;
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  some<T>(count: number, choices: Iterable<T>): T[] {
    const shuffled = [...choices].map((choice) => ({ choice, order: this.#random() }));
    return shuffled.sort((a, b) => a.order - b.order).slice(0, count).map(({ choice }) => choice);
  }
}
