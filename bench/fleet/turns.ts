/** Returns a function that runs jobs in order of arrival, at most `limit` at a time. */
export function turns(limit: number): (job: () => Promise<unknown>) => Promise<void> {
  const waiting: (() => void)[] = [];
  let free = limit;
  return async (job) => {
    if (free > 0) free--;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      await job();
    } finally {
      const next = waiting.shift();
      if (next === undefined) free++;
      else next();
    }
  };
}

/** Enough requests in flight to keep a server on this machine busy. */
export const IN_FLIGHT = 32;

/** Takes the next item only when fewer than {@link IN_FLIGHT} jobs run. */
export async function forEachInTurn<T>(
  items: Iterable<T> | AsyncIterable<T>,
  job: (item: T) => Promise<unknown>,
): Promise<void> {
  const shared = (async function* () {
    yield* items;
  })();
  const work = async () => {
    for await (const item of shared) await job(item);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
}
